package keycheck

import (
	"errors"

	"sluice/authapi/edge"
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
	if s.mayHold(c, x) {
		err = s.Idempotency.Do(c, s.Cluster, x.Body, run)
	} else {
		err = run()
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
