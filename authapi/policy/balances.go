package policy

import (
	"slices"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Balances and slots have no window. In a Decision they follow the other enforced policies, slots first. The limiter only holds their
// units until the [Admission] ends them.

// IsBalance reports whether p is a policy for balances. p may be nil.
func (p *Limit) IsBalance() bool { return p != nil && p.Rule.Algorithm == limiter.Balance }

// isSlots reports whether p limits how many requests run at the same time.
func (p *Limit) isSlots() bool { return p.Rule.Algorithm == limiter.Slots }

// windowless reports whether r is the rule of a balance or of slots.
func windowless(r limiter.Rule) bool { return chargeOrder(r) > 0 }

// chargeOrder says when a request takes this limit: windows first (0), then slots (1), then balances (2).
func chargeOrder(r limiter.Rule) int {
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
func (set *Settings) BalancePolicies() []*Limit {
	return slices.DeleteFunc(slices.Clone(set.policies.configured), func(p *Limit) bool { return !p.IsBalance() })
}

// balanceOf returns the name of a subject's balance. If the request lacks the policy's dimension, By is "", and no balance has that name.
func (p *Limit) balanceOf(s *subjectParts) quota.BalanceName {
	name := quota.BalanceName{Organization: s.organization, Policy: p.Stored}
	by := p.by[0] // a balance has exactly one dimension
	switch {
	case by == ByOwner && s.owner != "":
		name.By = quota.ByOwner
		name.Subject = s.owner
	case by == ByKey && s.self != "":
		name.By = quota.ByKey
		name.Subject = s.self // s.key may be the key's maker, whose credits are not this key's
	case by == ByOrganization && s.organization != "":
		name.By = quota.ByOrganization
	}
	return name
}

// lacksBalance reports whether l is a balance that p cannot have, because p lacks its dimension. p is nil without a credential.
func (p *Payer) lacksBalance(l *Limit) bool {
	if !l.IsBalance() || p == nil {
		return l.IsBalance()
	}
	name := l.balanceOf(&subjectParts{organization: p.organization, owner: p.countedOwner(), self: p.self})
	return name.By == "" || (name.By == quota.ByKey && !web.PlainID(p.self)) // a token of a seller's issuer only counts like a key
}

// CheckBalance returns the charge for the balance of a check's key.
func (p *Limit) CheckBalance(of Tenant, key []byte, cost int64) limiter.Charge {
	name := quota.BalanceName{Organization: of.ID, Policy: p.Stored, By: quota.ByCheck, Subject: string(key)}
	return BalanceCharge(name, of.Customer, cost)
}

// Balances returns the balances that the payer's requests spend on any route. They need not exist.
func (p *Payer) Balances() (names []quota.BalanceName) {
	of := subjectParts{organization: p.organization, owner: p.countedOwner(), self: p.self}
	for _, set := range p.group.routes {
		for _, l := range set.enforced {
			if !l.IsBalance() {
				continue
			}
			name := l.balanceOf(&of)
			if name.By != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// LimiterOf returns the limiter behind limits. It returns nil if there is none, or if the cluster's log keeps no balances yet.
func LimiterOf(limits Limits) *limiter.Limiter {
	l := limits.Limiter()
	if l == nil || l.Quotas() == nil {
		return nil
	}
	return l
}

// skips reports whether p is a balance or slots that the request does not take, although p selects it.
func (d *Decision) skips(p *Limit) bool {
	switch {
	case !windowless(p.Rule):
		return false
	case !d.Serves, d.Denied: // a customer's credits pay neither for Sluice's own API nor for a forbidden request
		return true
	}
	// Sluice learns of a request's end only at the gateway or through a hold. Elsewhere it could not free the slot.
	return p.isSlots() && !d.Proxied && d.Hold == nil
}

// refusal returns the error of a request that a policy has refused. Limits with a window come first, and hide the other
// refusals. It changes the verdicts of slots and balances, so that they agree with the error.
func (d *Decision) refusal() error {
	var err error
	for i, p := range d.policies[:d.n] {
		v := &d.verdicts[i]
		if p.isSlots() && v.Outcome == limiter.Admitted && v.Remaining == 0 {
			// An empty balance has cut the wait for a slot short. No slot is free, and slots come before balances.
			v.Outcome = limiter.Refused
			v.Reason = limiter.ReasonInFlight
			v.RetryAfter = 1
		}
		if v.Outcome != limiter.Refused {
			continue
		}
		switch {
		case i < d.windows:
			d.awaitAdvances(i, d.charges[i].Cost, v)
			err = ErrRefused
		case err == nil:
			err = ShortfallProblem(p.Name, d.charges[i].Cost, v)
		default:
			v.Outcome = limiter.Admitted // the answer is about an earlier refusal, and must not name this policy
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
		v := &d.verdicts[i]
		if !d.policies[i].IsBalance() || v.Outcome == limiter.Undecided {
			continue
		}
		if least < 0 || v.Remaining < least {
			least = v.Remaining
		}
	}
	return least
}
