package policy

import (
	"slices"

	"sluice/limiter"
	"sluice/limiter/quota"
)

// Balances and slots have no window. In a Decision they follow the other enforced policies, slots first. The limiter only holds their
// units until the [Admission] ends them.

// IsBalance reports whether p is a policy for balances. p may be nil.
func (p *Limit) IsBalance() bool { return p != nil && p.Rule.Algorithm == limiter.Balance }

func (p *Limit) isSlots() bool { return p.Rule.Algorithm == limiter.Slots }

func windowless(r limiter.Rule) bool { return turn(r) > 0 }

// turn orders the policies of a request.
func turn(r limiter.Rule) int {
	switch r.Algorithm {
	case limiter.Slots:
		return 1
	case limiter.Balance:
		return 2
	default:
		return 0
	}
}

// BalanceBy returns the By of a balance policy's quota.BalanceName.
func (p *Limit) BalanceBy() string { return string(p.by[0]) }

// BalancePolicies returns the policies for balances.
func (set *Set) BalancePolicies() []*Limit {
	return slices.DeleteFunc(slices.Clone(set.policies.configured), func(p *Limit) bool { return !p.IsBalance() })
}

// balanceOf returns the name of a subject's balance. If the request lacks the policy's dimension, By is "", and no balance has that name.
func (p *Limit) balanceOf(s *subjectOf) quota.BalanceName {
	name := quota.BalanceName{Organization: s.organization, Policy: p.Stored}
	switch by := p.by[0]; {
	case by == ByOwner && s.owner != "":
		name.By, name.Subject = quota.ByOwner, s.owner
	case by == ByKey && s.self != "":
		name.By, name.Subject = quota.ByKey, s.self
	case by == ByOrganization && s.organization != "":
		name.By = quota.ByOrganization
	}
	return name
}

// CheckBalance returns the charge for the balance of a check's key.
func (p *Limit) CheckBalance(of Tenant, key []byte, cost int64) limiter.Charge {
	return BalanceCharge(quota.BalanceName{Organization: of.ID, Policy: p.Stored, By: quota.ByCheck, Subject: string(key)}, of.Customer, cost)
}

// Balances returns the balances that the payer's requests spend on any route. They need not exist.
func (p *Payer) Balances() (names []quota.BalanceName) {
	of := subjectOf{organization: p.organization, owner: p.owner, self: p.self}
	for _, set := range p.group.routes {
		for _, l := range set.enforced {
			if name := l.balanceOf(&of); l.IsBalance() && name.By != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// LimiterOf returns the limiter behind limits. It returns nil if there is none, or if the cluster's log keeps no balances yet.
func LimiterOf(limits Limits) *limiter.Limiter {
	l, _ := limits.(*limiter.Limiter)
	if wrapper, ok := limits.(interface{ Limiter() *limiter.Limiter }); ok {
		l = wrapper.Limiter()
	}
	if l == nil || l.Quotas() == nil {
		return nil
	}
	return l
}

// skips reports whether p is a balance or slots that the request does not take, although p selects it.
func (d *Decision) skips(p *Limit) bool {
	return windowless(p.Rule) && (!d.Serves || d.Denied || p.isSlots() && !d.Proxied && d.Hold == nil)
}

// refusal returns the error of a request that a policy has refused. Limits with a window come first, and hide the other refusals.
func (d *Decision) refusal() error {
	var err error
	for i, p := range d.policies[:d.n] {
		v := &d.verdicts[i]
		if p.isSlots() && v.Outcome == limiter.Admitted && v.Remaining == 0 { // an empty balance has cut the wait for a slot short
			v.Outcome, v.Reason, v.RetryAfter = limiter.Refused, limiter.ReasonInFlight, 1
		}
		switch {
		case v.Outcome != limiter.Refused:
		case i < d.windows:
			err = ErrRefused
		case err == nil:
			err = ShortfallProblem(p.Name, d.charges[i].Cost, v)
		default:
			v.Outcome = limiter.Admitted
		}
	}
	if err == nil {
		return ErrRefused
	}
	return err
}

// leastBalance returns what is left of the request's lowest balance, or -1 if that is not known.
func (d *Decision) leastBalance() int64 {
	least := int64(-1)
	for i := d.windows; i < d.n; i++ {
		if v := &d.verdicts[i]; d.policies[i].IsBalance() && v.Outcome != limiter.Undecided && (least < 0 || v.Remaining < least) {
			least = v.Remaining
		}
	}
	return least
}
