package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"sluice/authapi/price"
	"sluice/authapi/route"
	"sluice/limiter"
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

// CheckCharge returns what is wrong with the policy's Charge and Cost, given the routes.
func (p *Policy) CheckCharge(routes []route.Route) error {
	m, err := price.Compile(p.Cost)
	switch {
	case err != nil:
		return err
	case p.Charge != "" && p.Charge != ChargeBefore && p.Charge != ChargeAfter:
		return fmt.Errorf(`want the charge "before" or "after", not %.80q`, p.Charge)
	case p.Charge != "" && !slices.Contains(p.By, ByDescriptor):
		return errors.New("charge is only for descriptors: a route's cost comes from cost_header or cost_fields, and a check has a field for it")
	case m != nil && len(p.Routes) == 0:
		return errors.New("a cost from the answer needs routes: name those whose answers state it")
	}
	for _, r := range routes {
		if name := cmp.Or(r.Name, r.PathPrefix); m != nil && r.Upstream == "" && len(r.Upstreams) == 0 && slices.Contains(p.Routes, name) {
			return fmt.Errorf("route %.80q has no upstream, so Sluice does not see the answers that state the cost", name)
		}
	}
	return nil
}

// Bill is one policy's claim to the cost that a request's answer will state. It may outlive its Decision.
type Bill struct {
	Finder *price.Finder
	limits Limits
	paid   [1]limiter.Charge // at admission
}

// Bills returns the bills of an admitted request. It allocates only if there are any.
func (d *Decision) Bills() (bills []Bill) {
	if d.set == nil || !d.charged {
		return nil
	}
	for i, p := range d.policies[:d.n] {
		if p.finder != nil {
			bills = append(bills, Bill{p.finder, d.limits, [1]limiter.Charge{d.charges[i]}})
		}
	}
	for _, m := range d.set.shadow {
		if m.finder == nil {
			continue
		}
		of := d.counted()
		c := m.charge(d.limits, &of, d.charges[0].Cost)
		if i := slices.IndexFunc(d.charges[:d.n+d.shadows], func(paid limiter.Charge) bool { return paid.Bucket == c.Bucket }); i >= 0 {
			c = d.charges[i]
		} else if d.limits.Peek(c).Outcome != limiter.Admitted {
			continue // if the policy were enforced, there would be no answer
		}
		bills = append(bills, Bill{m.finder, d.limits, [1]limiter.Charge{c}})
	}
	return bills
}

// Paid returns what the request spent at its admission.
func (b *Bill) Paid() int64 { return b.paid[0].Cost }

// Settle makes cost what the request has spent in all. Call it at most once.
func (b *Bill) Settle(cost int64) {
	if cost < b.Paid() {
		b.limits.Refund(b.paid[:])
	} else {
		cost -= b.Paid()
	}
	if cost > 0 {
		Spend(b.limits, limiter.Charge{Bucket: b.paid[0].Bucket, Quota: b.paid[0].Quota, Rule: b.paid[0].Rule, Cost: cost})
	}
}

// ShowBills updates the limit headers for the bills that have been settled.
func (d *Decision) ShowBills() {
	for i, p := range d.policies[:d.n] {
		if p.finder != nil {
			v := d.limits.Peek(d.charges[i])
			d.verdicts[i].Remaining, d.verdicts[i].ResetAt, d.verdicts[i].ResetAtMillis = v.Remaining, v.ResetAt, v.ResetAtMillis
		}
	}
}
