package keycheck

import (
	"errors"

	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// errNoneValid makes the store of answers forget a call.
var errNoneValid = errors.New("no check was valid")

// answerFunc decides checks that have been looked up, and writes the answer.
type answerFunc func(s *Service, c *edge.Call, x *exchange) (anyValid bool, err error)

// answerOnce calls answer, unless the call asks for a hold and repeats an Idempotency-Key. Other calls are not worth the
// writes. A refusal is not stored, so its retry is decided again.
func (s *Service) answerOnce(c *edge.Call, x *exchange, answer answerFunc) error {
	var err error
	switch {
	case !s.mayHold(c, x):
		err = s.answerValid(c, x, answer)
	case len(x.checks) > 1: // each hold is a command of its own
		err = s.Idempotency.Do(c, s.Cluster, x.Body, func() error { return s.answerValid(c, x, answer) })
	default: // a customer who is over a limit must not cause writes
		q := &x.checks[0]
		err = s.Idempotency.DoHold(c, s.Cluster, x.Body, idempotency.Hold{
			Open: func(claim *state.Idempotency) error {
				q.Claim = claim
				return s.answerValid(c, x, answer)
			},
			Show: func(id quota.HoldID, _ int64) error {
				q.Claim, q.DryRun, q.opened = nil, true, quota.FormatHoldID(id)
				x.out = x.out[:0] // it may have this call's refusal
				return s.answerValid(c, x, answer)
			},
		})
	}
	if errors.Is(err, errNoneValid) {
		c.Refund()
		return nil
	}
	return err
}

// answerValid calls answer, and returns errNoneValid if no check was valid. As a closure, it would be allocated for every call.
func (s *Service) answerValid(c *edge.Call, x *exchange, answer answerFunc) error {
	anyValid, err := answer(s, c, x)
	if err == nil && !anyValid {
		return errNoneValid
	}
	return err
}

// mayHold reports whether a check can open a hold. An invalid credential cannot, so strangers cause no writes.
func (s *Service) mayHold(c *edge.Call, x *exchange) bool {
	for i := range x.checks {
		if q := &x.checks[i]; q.Hold > 0 && !q.DryRun && q.Credential != nil && !s.hidden(c, q) {
			return true
		}
	}
	return false
}
