package policy

import (
	"errors"
	"slices"

	"sluice/authapi/usage/meter"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Hold makes a Decision set units aside through the cluster's log, so that any node can settle them.
type Hold struct {
	ID    quota.HoldID
	Units int64
	// Open is like [limiter.OpenHold]. held says which policies the settlement will charge, but not who pays.
	Open func(h *quota.Hold, held meter.Held) (ok bool, err error)
}

// holds reports whether the settlement of the request's hold states the cost under p. If the request has no policy with
// a price, its quotas take the hold.
func (d *Decision) holds(p *Limit, c *limiter.Charge) bool {
	return d.Hold != nil && !d.distrusts(p) && (p.hasPrice() || !d.priced && !c.Quota.IsZero() && !p.isSlots())
}

// inLog reports whether the i-th charge is a part of the hold in the log. The log then ends it, and not the Admission.
func (d *Decision) inLog(i int) bool {
	if d.Hold == nil {
		return false
	}
	p, c := d.policies[i], &d.charges[i]
	return !p.Shadow && !c.Quota.IsZero() && (p.isSlots() || d.holds(p, c))
}

// subset is some of a Decision's charges, for one call of the limiter.
type subset struct {
	positions []int
	charges   []limiter.Charge
	verdicts  []limiter.Verdict
}

func (s *subset) add(d *Decision, i int) {
	s.positions = append(s.positions, i)
	s.charges = append(s.charges, d.charges[i])
	s.verdicts = append(s.verdicts, d.verdicts[i])
}

// copyTo gives d the verdicts, and the charges as the limiter has left them.
func (s *subset) copyTo(d *Decision) {
	for at, i := range s.positions {
		d.charges[i], d.verdicts[i] = s.charges[at], s.verdicts[at]
	}
}

func (s *subset) clear() {
	s.positions, s.charges, s.verdicts = s.positions[:0], s.charges[:0], s.verdicts[:0]
}

// takeHold opens the request's hold, and takes its other charges on this node: all of them, or none.
func (d *Decision) takeHold(settings InForce) (limiter.Outcome, error) {
	l := LimiterOf(d.limits)
	if l == nil {
		return limiter.Undecided, nil
	}
	if d.NoDraw {
		return 0, ErrWouldWait
	}
	var quotas, rest subset // quotas are those that charge the route's cost
	for i := range d.n {
		if d.charges[i].Quota.IsZero() || d.inLog(i) {
			rest.add(d, i)
			continue
		}
		d.charges[i].Provisional = true
		d.peekAt(i) // for the answer, if another limit refuses
		quotas.add(d, i)
	}
	var taken limiter.Outcome // of quotas. They come last, so that a refused request rarely needs a refund
	outcome, err := l.QuotaLog().TakeHold(rest.charges, rest.verdicts, func(h *quota.Hold) (bool, error) {
		if taken == 0 && len(quotas.charges) > 0 {
			taken = d.limits.Take(quotas.charges, quotas.verdicts)
		}
		switch {
		case taken > limiter.Admitted:
			return false, ErrRefused
		case settings.Live() != d.live: // as in Take, but before the step that no refund undoes
			return false, ErrMoved
		}
		return d.openHold(h)
	})
	rest.copyTo(d)
	if taken == limiter.Admitted && outcome != limiter.Admitted {
		d.limits.Refund(quotas.charges)
		return outcome, err
	}
	quotas.copyTo(d)
	if errors.Is(err, ErrRefused) {
		return taken, nil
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
		name, least := p.Stored, d.fixedPrice(p, 0)
		held.Policies = append(held.Policies, name)
		if least > 0 {
			held.Least[name] = least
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
func (d *Decision) awaitSettlement() {
	a := d.admission
	if slices.ContainsFunc(a.items, func(it item) bool { return it.held }) {
		a.keep()
		LimiterOf(d.limits).QuotaLog().AfterHold(d.Hold.ID, func(cost int64) { a.Finish(Ending{Kind: Settled, Cost: cost}) })
	}
}
