package limiter

import (
	"time"

	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/rule"
)

// Spend charges a bucket for units that were already used, such as the tokens of a language model's answer. The cost may exceed
// the limit. If the bucket cannot pay the whole cost now, the rest becomes a debt. All nodes then refuse the bucket's requests
// until the debt is paid or the bucket is reset. A bucket with a limit of 0 keeps no debt, because it could never pay.
//
// The charge cannot be refunded. Spend may borrow from peers several times, so it can block several times as long as Take.
//
// The verdict describes the bucket after the charge. Its outcome is Admitted if the cost was paid in full. Otherwise the outcome
// is Refused, and the verdict says when a request of one unit will pass. After Close, the outcome is Undecided and nothing is
// charged.
func (l *Limiter) Spend(c Charge) Verdict {
	select {
	case <-l.stop:
		return Verdict{Outcome: Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	default:
	}
	if !rule.ValidCharge(&c) || c.Rule.Limit == 0 {
		v := l.Peek(c)
		v.Outcome = Refused
		return v
	}
	l.collector.Spend(c)
	c.Cost = 1
	v := l.Peek(c)
	if v.Outcome = Refused; v.Debt == 0 {
		v.Outcome, v.RetryAfter = Admitted, 0
	}
	return v
}

// debtLoop is the goroutine that pays debts as units become free. It sleeps while there are no debts, and runs until Close.
func (l *Limiter) debtLoop() {
	for {
		sleep := l.collector.Collect()
		var next <-chan time.Time
		if l.collector.Debts.Count() > 0 {
			// Always sleep for MinCollectPause, even if a new debt arrives. Otherwise a flood of new debts would keep the loop
			// busy.
			select {
			case <-l.stop:
			case <-time.After(debt.MinCollectPause * time.Millisecond):
			}
			next = time.After(time.Duration(sleep-debt.MinCollectPause) * time.Millisecond)
		}
		select {
		case <-l.stop:
			return
		case <-next:
		case <-l.collector.Debts.Wake:
		}
	}
}

// Debts returns one charge for each bucket that this node knows to be in debt. The charge's Cost is the unpaid units.
func (l *Limiter) Debts() (list []Charge) { return l.collector.List() }
