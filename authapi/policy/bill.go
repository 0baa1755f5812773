package policy

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// The values of Policy.Charge and of a check's "charge".
const (
	ChargeBefore = "before" // a cost that is refused spends nothing
	ChargeAfter  = "after"  // the cost has been incurred, and counts even beyond the limit
)

// Spender is implemented by Limits that keep debts; see [limiter.Limiter.Spend].
type Spender interface {
	Spend(charge limiter.Charge) limiter.Verdict
	Debts() []limiter.Charge
}

// Spend charges a cost that has been incurred. If limits is no Spender, it spends what is left and keeps no debt.
func Spend(limits Limits, c limiter.Charge) limiter.Verdict {
	if s, ok := limits.(Spender); ok {
		return s.Spend(c)
	}
	v := make([]limiter.Verdict, 2)
	if limits.Take([]limiter.Charge{c}, v[:1]) == limiter.Refused && v[0].Remaining > 0 {
		c.Cost, v[0].Remaining = v[0].Remaining, 0
		limits.Take([]limiter.Charge{c}, v[1:])
	}
	return v[0]
}

// Settler is implemented by Limits that keep quotas; see [limiter.Limiter.Prepare] and [limiter.Limiter.Settle].
type Settler interface {
	Prepare(charge limiter.Charge) limiter.Verdict
	Settle(paid *limiter.Charge, cost int64)
}

// Prepare makes room for [Spend] under p. If there is none, it returns a 429 or state.ErrUnavailable.
func (p *Limit) Prepare(limits Limits, c limiter.Charge) error {
	s, ok := limits.(Settler)
	if !ok {
		return nil
	}
	switch v := s.Prepare(c); v.Outcome {
	case limiter.Admitted:
		return nil
	case limiter.Refused:
		why := Postponed(&v)
		if v.Reason == limiter.ReasonDebt {
			why = "too many of your limits are in debt, so this one cannot go into debt"
		}
		bad := web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", why+"; nothing was charged, so send the call again")
		bad.Type, bad.Violated, bad.RetryAfter = quotaExceeded, []string{p.Name}, max(v.RetryAfter, 1)
		return bad
	default:
		return state.ErrUnavailable
	}
}

// Settle makes cost what a charge that was taken has spent in all. If limits is no Settler, it refunds and spends.
func Settle(limits Limits, paid *limiter.Charge, cost int64) {
	if s, ok := limits.(Settler); ok {
		s.Settle(paid, cost)
		return
	}
	rest := limiter.Charge{Bucket: paid.Bucket, Quota: paid.Quota, Rule: paid.Rule, Tenant: paid.Tenant, Cost: cost}
	if cost < paid.Cost {
		limits.Refund([]limiter.Charge{*paid})
	} else {
		rest.Cost -= paid.Cost
	}
	if rest.Cost > 0 {
		Spend(limits, rest)
	}
}

// CheckCharge returns what is wrong with the policy's Charge, Cost and Hold, given the routes.
func (p *Policy) CheckCharge(routes []route.Route) error {
	m, err := price.Compile(p.Cost)
	switch {
	case err != nil:
		return err
	case p.Charge != "" && p.Charge != ChargeBefore && p.Charge != ChargeAfter:
		return fmt.Errorf(`want the charge "before" or "after", not %.80q`, p.Charge)
	case p.Charge != "" && !slices.Contains(p.By, ByDescriptor):
		return errors.New("charge is only for descriptors: a route's cost comes from cost_header or cost_fields, and a check has a field for it")
	case p.Rule.Algorithm == limiter.Slots && (m != nil || p.Hold != 0 || p.HoldPerKiB != 0 || len(p.Refund) > 0):
		return errors.New("a request takes one slot whatever it costs, so slots have no cost, hold or refund")
	case m != nil && len(p.Routes) == 0:
		return errors.New("a cost from the answer needs routes: name those whose answers state it")
	case p.Hold < 0 || p.Hold > MaxCost:
		return fmt.Errorf("want a hold of 0 to %d, not %d", MaxCost, p.Hold)
	case p.Hold > 0 && m == nil:
		return errors.New("hold is an advance on the cost that an answer states, so it needs cost_header or cost_fields")
	case p.HoldPerKiB < 0 || p.HoldPerKiB > MaxCost:
		return fmt.Errorf("want a hold_per_kib of 0 to %d, not %d", MaxCost, p.HoldPerKiB)
	case p.HoldPerKiB > 0 && m == nil:
		return errors.New("hold_per_kib is an advance on the cost that an answer states, so it needs cost_header or cost_fields")
	case p.Rule.Limit > 0 && p.Hold > 0 && Never(p.Rule, p.Hold):
		return fmt.Errorf("hold is %d and the policy admits at most %d at once, so no request could pass", p.Hold, (&Limit{Rule: p.Rule}).most())
	}
	for _, r := range routes {
		if name := cmp.Or(r.Name, r.PathPrefix); m != nil && r.Upstream == "" && len(r.Upstreams) == 0 && slices.Contains(p.Routes, name) {
			return fmt.Errorf("route %.80q has no upstream, so Sluice does not see the answers that state the cost", name)
		}
	}
	return nil
}

// bills reports whether the request's answer will state its cost under p.
func (d *Decision) bills(p *Limit) bool {
	return p.finder != nil && d.Proxied && !d.Denied && !d.free()
}

// advance returns what p takes at the admission of a request whose route has this cost.
func (d *Decision) advance(p *Limit, cost int64) int64 {
	if !d.bills(p) {
		return cost
	}
	kib := min(d.BodyBytes/1024+min(d.BodyBytes%1024, 1), MaxCost/max(p.holdPerKiB, 1)+1)
	return min(cmp.Or(p.hold, cost)+kib*p.holdPerKiB, MaxCost)
}

// Bill is one policy's claim to the cost that a request's answer will state. It may outlive its Decision.
type Bill struct {
	Policy    string
	Shadow    bool
	Finder    *price.Finder
	RouteCost int64 // what the request's other policies have taken
	limits    Limits
	advance   limiter.Charge
	refund    statuses
	unpaid    bool // a shadow policy has not taken its advance
}

// Bills returns the bills of an admitted request. It allocates only if there are any. Call it once, because the result for a
// shadow policy can change.
func (d *Decision) Bills() (bills []Bill) {
	if d.set == nil || !d.charged {
		return nil
	}
	paid, cost := d.policies[:d.n+d.shadows], d.charges[0].Cost
	add := func(p *Limit, advance limiter.Charge, unpaid bool) {
		bills = append(bills, Bill{p.Name, p.Shadow, p.finder, cost, d.limits, advance, p.refund, unpaid})
	}
	for i, p := range paid {
		if d.bills(p) {
			add(p, d.charges[i], false)
		}
	}
	for _, m := range d.set.shadow {
		if !d.bills(m) || slices.ContainsFunc(paid, func(p *Limit) bool { return p.index == m.index }) {
			continue
		}
		if m = d.applied(m); m == nil {
			continue
		}
		// If the policy would refuse and were enforced, there would be no answer.
		of := d.counted()
		if c := m.charge(d.limits, &of, d.advance(m, cost)); d.limits.Peek(c).Outcome == limiter.Admitted {
			add(m, c, true)
		}
	}
	return bills
}

// Advance returns what the policy takes at admission: its hold, or the route's cost.
func (b *Bill) Advance() int64 { return b.advance.Cost }

// Refunds reports whether an answer with this status costs nothing.
func (b *Bill) Refunds(status int) bool { return b.refund.has(status) }

// Settle makes cost what the request has spent in all. Call it at most once.
func (b *Bill) Settle(cost int64) {
	if !b.unpaid {
		Settle(b.limits, &b.advance, cost)
	} else if b.advance.Cost = cost; cost > 0 {
		Spend(b.limits, b.advance)
	}
}

// ReturnHold lowers the advance to the route's cost. Call it instead of Settle if the request gets no answer from an upstream.
func (b *Bill) ReturnHold() {
	if !b.unpaid {
		b.Settle(b.RouteCost)
	}
}

// End makes the charges final that no bill has taken over, and lowers their holds to the route's cost. Call it once, when the request ends.
func (d *Decision) End() {
	if !d.charged || !d.Proxied && d.windows == d.n {
		return
	}
	for i, p := range d.policies[:d.n+d.shadows] {
		switch {
		case d.spent[i] == 0:
		case p.isSlots():
			d.giveBack(i)
		case d.bills(p) && d.spent[i] != d.cost:
			d.spent[i] = d.cost
			Settle(d.limits, &d.charges[i], d.cost)
			d.showAgain(i)
		case d.charges[i].Provisional, p.IsBalance():
			Settle(d.limits, &d.charges[i], d.spent[i])
		}
	}
}

// Billed notes that the caller settles the bills, so that End leaves them alone. It updates the limit headers for the bills
// that have been settled.
func (d *Decision) Billed() {
	for i, p := range d.policies[:d.n+d.shadows] {
		if d.bills(p) {
			d.spent[i] = 0
			d.showAgain(i)
		}
	}
}

// showAgain updates the limit headers of the i-th policy.
func (d *Decision) showAgain(i int) {
	c, shown := d.charges[i], &d.verdicts[i]
	c.Cost = 1 // the reset of a refusal depends on the cost
	v := d.limits.Peek(c)
	shown.Remaining, shown.ResetAt, shown.ResetAtMillis = v.Remaining, v.ResetAt, v.ResetAtMillis
}
