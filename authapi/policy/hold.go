package policy

import (
	"errors"
	"slices"

	"sluice/authapi/traffic/meter"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Hold makes a Decision set units aside through the cluster's log, so that any node can settle them.
type Hold struct {
	ID    quota.HoldID
	Units int64 // how many to set aside
	// Open is like [limiter.OpenHold]. held says which policies the settlement will charge, but not who pays.
	Open func(h *quota.Hold, held meter.Held) (ok bool, err error)
}

// holds reports whether the settlement of the request's hold states the cost under p. If the request has no policy with
// a price, its quotas take the hold.
func (d *Decision) holds(p *Limit, c *limiter.Charge) bool {
	switch {
	case d.Hold == nil, d.distrusts(p):
		return false
	case p.hasPrice():
		return true
	case d.priced:
		return false // the hold is in the units of a price, such as tokens, and p counts requests
	default:
		return !c.Quota.IsZero() && !p.isSlots() // slots have a Quota too, but a request takes one slot whatever it costs
	}
}

// MissedByHold returns the name of a policy that would have taken the payer's hold, if the check had named one of its routes.
// Otherwise it returns "". held describes a hold without a route.
func MissedByHold(payer *Payer, held *meter.Held) string {
	if held.Priced {
		return ""
	}
	for _, set := range payer.group.routes {
		for _, p := range set.enforced {
			wouldHold := p.hasPrice() || (len(held.Policies) == 0 && p.sells())
			if wouldHold && len(p.routes) > 0 {
				return p.Name
			}
		}
	}
	return ""
}

// inLog reports whether the i-th charge is a part of the hold in the log. The log then ends it, and not the Admission.
func (d *Decision) inLog(i int) bool {
	if d.Hold == nil {
		return false
	}
	p, c := d.policies[i], &d.charges[i]
	if p.Shadow || c.Quota.IsZero() {
		return false // see awaitSettlement
	}
	return p.isSlots() || d.holds(p, c)
}

// subset is some of a Decision's charges, for one call of the limiter.
type subset struct {
	positions []int // in the Decision
	charges   []limiter.Charge
	verdicts  []limiter.Verdict
}

// add appends a copy of d's i-th charge and verdict.
func (s *subset) add(d *Decision, i int) {
	s.positions = append(s.positions, i)
	s.charges = append(s.charges, d.charges[i])
	s.verdicts = append(s.verdicts, d.verdicts[i])
}

// copyTo gives d the verdicts, and the charges as the limiter has left them. The limiter notes in a charge what it has
// taken, and a refund or a settlement needs that note.
func (s *subset) copyTo(d *Decision) {
	for at, i := range s.positions {
		d.charges[i] = s.charges[at]
		d.verdicts[i] = s.verdicts[at]
	}
}

func (s *subset) clear() {
	s.positions = s.positions[:0]
	s.charges = s.charges[:0]
	s.verdicts = s.verdicts[:0]
}

// takeHold opens the request's hold, and takes its other charges on this node: all of them, or none.
func (d *Decision) takeHold(settings InForce) (limiter.Outcome, error) {
	l := LimiterOf(d.limits)
	if l == nil {
		return limiter.Undecided, nil
	}
	if d.NoWait {
		return 0, ErrWouldWait // a hold always waits for a commit
	}
	// TakeHold spends the rates, and puts every other charge into the hold. So the quotas that charge the route's cost
	// are taken apart from it. Otherwise the settlement would charge them its cost.
	var quotas, rest subset
	for i := range d.n {
		if d.charges[i].Quota.IsZero() || d.inLog(i) {
			rest.add(d, i)
			continue
		}
		// The charge is refunded if the hold does not open, so its period must not be closed before then.
		d.charges[i].Provisional = true
		d.peekAt(i) // for the answer, if another limit refuses
		quotas.add(d, i)
	}

	// The quotas come last, so that a refused request rarely needs a refund.
	var taken limiter.Outcome // of the quotas; 0 until they are asked
	outcome, err := l.QuotaLog().TakeHold(rest.charges, rest.verdicts, func(h *quota.Hold) (bool, error) {
		// TakeHold calls again if units were short. The quotas must not be charged for each attempt.
		if taken == 0 && len(quotas.charges) > 0 {
			taken = d.limits.Take(quotas.charges, quotas.verdicts)
		}
		switch {
		case taken == limiter.Refused, taken == limiter.Undecided:
			return false, ErrRefused
		case settings.Live() != d.live: // as in Take, but before the step that no refund undoes
			return false, ErrMoved
		}
		return d.openHold(h)
	})
	rest.copyTo(d)
	if taken == limiter.Admitted && outcome != limiter.Admitted {
		// The request does not pass, so the customer must not pay for it. d keeps the verdicts from before the charge.
		d.limits.Refund(quotas.charges)
		return outcome, err
	}
	quotas.copyTo(d)
	if errors.Is(err, ErrRefused) {
		return taken, nil // the error only served to stop TakeHold
	}
	return outcome, err
}

// openHold opens h with the request's fixed prices. Its settlement then needs no settings.
func (d *Decision) openHold(h *quota.Hold) (ok bool, err error) {
	held := meter.Held{Priced: d.priced, Least: map[string]int64{}}
	for i, p := range d.policies[:d.n] {
		if !d.holds(p, &d.charges[i]) {
			continue
		}
		held.Policies = append(held.Policies, p.Stored)
		// The usage report reads held, and the log reads h. Both need the price, or the invoice would differ from what
		// was spent.
		least := d.fixedPrice(p, 0)
		if least > 0 {
			held.Least[p.Stored] = least
		}
		for j := range h.Parts {
			if h.Parts[j].Item.Quota == d.charges[i].Quota {
				h.Parts[j].Least = least
			}
		}
	}
	return d.Hold.Open(h, held)
}

// awaitSettlement keeps the Admission until its hold ends, if the hold covers rates or shadow policies. The log does
// not count those, and only this node can give their advances back.
// The Admission is only in memory. If the node restarts first, a rate keeps the held amount, whatever cost is settled.
func (d *Decision) awaitSettlement() {
	a := d.admission
	if slices.ContainsFunc(a.items, func(it item) bool { return it.held }) {
		a.keep()
		LimiterOf(d.limits).QuotaLog().AfterHold(d.Hold.ID, func(cost int64) { a.Finish(Ending{Kind: Settled, Cost: cost}) })
	}
}
