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
	isBalance := c.Rule.Algorithm == Balance && l.quotas.keeps(&c)
	canPay := rule.ValidCharge(&c) && c.Rule.Limit != 0
	if !isBalance && !canPay {
		v := l.Peek(c)
		v.Outcome = Refused
		return v
	}
	c = rule.OfDebt(c)
	*rule.TicketOf(&c) = rule.Ticket{} // this cost has paid no advance
	if !l.quotas.keeps(&c) {
		l.collector.Spend(c)
	} else {
		outcome, reason := l.quotas.node.Settle(l.instant(), &c, c.Cost)
		if outcome != Admitted {
			return Verdict{Outcome: outcome, Reason: reason, Limit: c.Rule.Limit, RetryAfter: 1}
		}
	}
	c.Cost = 1
	v := l.Peek(c)
	v.Outcome = Refused
	if v.Debt == 0 {
		v.Outcome = Admitted
		v.RetryAfter = 0
		v.Reason = 0
	}
	return v
}

// Prepare makes room for a later Spend of c, and spends nothing. If the outcome is not Admitted, Spend could not note the cost, for
// example because the tenant has too many quotas (ReasonRoom) or debts (ReasonDebt). Spend cannot be undone, so prepare all charges
// that must succeed together.
//
// A missing balance takes no cost. So if this node does not know a balance, Prepare waits like Take until it has caught up with the log.
func (l *Limiter) Prepare(c Charge) Verdict {
	v := Verdict{Outcome: Admitted, Limit: c.Rule.Limit}
	switch {
	case c.Rule.Limit <= 0 && c.Rule.Algorithm != Balance:
	case l.quotas.keeps(&c):
		v.Outcome, v.Reason = l.quotas.node.Prepare(l.instant(), &c)
		if v.Outcome == Admitted && l.quotas.node.DoubtMissing(c.Quota) && l.quotas.ask(c).Outcome == Undecided {
			v.Outcome, v.Reason = Undecided, ReasonDraw
		}
	case rule.ValidCharge(&c) && !l.collector.HasRoom(c):
		v.Outcome, v.Reason = Refused, ReasonDebt
	}
	if v.Outcome != Admitted {
		v.RetryAfter = 1
	}
	return v
}

// Settle makes cost what a request has spent in all. paid is the request's advance, as Take has left it. A lower cost gives units
// back, and a higher one is charged as by Spend. Call Settle at most once, and do not refund paid afterwards.
func (l *Limiter) Settle(paid *Charge, cost int64) {
	cost = min(max(cost, 0), rule.MaxCost)
	if rule.TicketOf(paid).OfQuota() {
		l.quotas.node.Settle(l.instant(), paid, cost)
		return
	}
	if cost >= paid.Cost {
		cost -= paid.Cost
	} else {
		l.Refund([]Charge{*paid})
	}
	if cost > 0 {
		l.Spend(Charge{Bucket: paid.Bucket, Quota: paid.Quota, Tenant: paid.Tenant, Terms: paid.Terms, Rule: paid.Rule, Cost: cost})
	}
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

// goPay runs the payments of one tenant under one policy in a new goroutine. Close waits for it.
func (l *Limiter) goPay(payments func()) {
	l.done.Go(func() {
		l.quotas.collecting.RLock()
		defer l.quotas.collecting.RUnlock()
		payments()
	})
}

// Debts returns one charge for each bucket that this node knows to be in debt. The charge's Cost is the unpaid units.
func (l *Limiter) Debts() (list []Charge) { return l.collector.List() }
