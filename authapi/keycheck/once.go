package keycheck

import (
	"errors"

	"sluice/authapi/edge"
	"sluice/raftfsm/state"
)

// errNoneValid makes the store of answers forget a call.
var errNoneValid = errors.New("no check was valid")

// answerFunc decides checks that have been looked up, and writes the answer.
type answerFunc func(s *Service, c *edge.Call, x *exchange) (anyValid bool, err error)

// answerOnce calls answer, unless the call asks for a hold and repeats an Idempotency-Key. Other calls are not worth the
// writes. A refusal is not stored, so its retry is decided again.
func (s *Service) answerOnce(c *edge.Call, x *exchange, answer answerFunc) error {
	run := func() error {
		anyValid, err := answer(s, c, x)
		if err == nil && !anyValid {
			return errNoneValid
		}
		return err
	}
	var err error
	switch {
	case !s.mayHold(c, x):
		err = run()
	case len(x.checks) > 1: // each hold is a command of its own
		err = s.Idempotency.Do(c, s.Cluster, x.Body, run)
	default: // a customer who is over a limit must not cause writes
		err = s.Idempotency.DoInCommand(c, s.Cluster, x.Body, func(claim *state.Idempotency) error {
			x.checks[0].Claim = claim
			return run()
		})
	}
	if errors.Is(err, errNoneValid) {
		c.Refund()
		return nil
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
