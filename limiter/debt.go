package limiter

import (
	"time"

	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/rule"
)

// Spend charges units that have been used already, such as the tokens of a language model's answer. The cost may exceed the
// limit. What the bucket cannot pay now is a debt: all nodes refuse the bucket's requests until it is worked off or the bucket
// is reset. A limit of 0 keeps no debt. Spend cannot be refunded. It may wait for shares, several times as long as Take.
//
// The verdict describes the bucket afterwards. It is Admitted if the cost was covered. Otherwise it is Refused, with the time
// when one unit passes. It is Undecided, and nothing was charged, only after Close.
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

// debtLoop is the goroutine that collects; Close ends it. It sleeps while there are no debts.
func (l *Limiter) debtLoop() {
	for {
		sleep := l.collector.Collect()
		var next <-chan time.Time
		if l.collector.Debts.Count() > 0 {
			select { // a pause, however often it is woken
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

// Debts returns the buckets in debt that this node knows. Cost is the units that have yet to be taken.
func (l *Limiter) Debts() (list []Charge) { return l.collector.List() }
