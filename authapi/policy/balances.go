package policy

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"slices"

	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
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

// LimiterOf returns the limiter behind limits. It returns nil if there is none, or if it has no log that keeps balances.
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
	return cmp.Or(err, ErrRefused)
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

// IsLive reports whether a balance holds real credits. It does unless its policy counts only test keys.
func (set *Settings) IsLive(name quota.BalanceName) bool {
	for _, l := range set.policies.configured {
		if l.Stored == name.Policy {
			return emptyOrHas(l.environments, state.EnvLive)
		}
	}
	return true
}

// OutOfReach returns why a key may neither read a balance of its organization nor state a cost for it, or "". The key's own
// requests may still spend the balance. test and owner describe the key.
func (set *Settings) OutOfReach(name quota.BalanceName, test bool, owner string) string {
	switch {
	case test && set.IsLive(name):
		return "a test key cannot state a cost for a live balance; use a live key, or give the policy environments = [\"test\"]"
	case owner != "" && name.By != quota.ByKey && name.Subject != owner:
		return "a key with an owner can state a cost only for that owner's balances"
	}
	return ""
}

// This part words the refusals of balances and slots.

// Shortfall returns the reason why a balance or slots have refused a request, or "" for any other verdict. It needs no escaping in JSON.
func Shortfall(v *limiter.Verdict) string {
	switch {
	case v.Outcome != limiter.Refused:
		return ""
	case v.Reason == limiter.ReasonBalance && v.InDoubt > 0:
		return "the balance is too low, and some units are in doubt because a node has failed"
	case v.Reason == limiter.ReasonBalance:
		return "the balance is too low or does not exist"
	case v.Reason == limiter.ReasonHeld:
		return "the rest of the balance is reserved for running requests, or by a node that has not responded"
	case v.Reason == limiter.ReasonInFlight:
		return "too many requests are running at the same time"
	}
	return ""
}

// RefusalCode returns the error code of a request that has got this refusal.
func RefusalCode(v *limiter.Verdict) string {
	if Shortfall(v) == "" {
		return "rate_limit_exceeded"
	}
	return v.Reason.String()
}

// ShortfallProblem returns the answer to a request that a policy's balance or slots did not admit. That is a *web.Problem with the status 402
// or 429, or state.ErrUnavailable if the node could not decide. needed is what the request asked for.
func ShortfallProblem(policy string, needed int64, v *limiter.Verdict) error {
	code, why := RefusalCode(v), Shortfall(v)
	hitBound := v.Reason == limiter.ReasonRoom || v.Reason == limiter.ReasonQueue
	switch {
	case v.Outcome == limiter.Refused && hitBound:
		why = "the account has too many limits in use, or too many requests that wait for them"
	case why == "":
		return state.ErrUnavailable
	}
	detail := fmt.Sprintf("%s (policy %s)", why, policy)
	var p *web.Problem
	if v.Reason == limiter.ReasonBalance { // a 402 tells the customer to pay, which is wrong if a short wait would do
		p = web.NewProblem(http.StatusPaymentRequired, code, fmt.Sprintf("%s; the request needs %d", detail, needed))
	} else {
		p = web.NewProblem(http.StatusTooManyRequests, code, detail+"; retry in a moment")
		p.RetryAfter = 1 // a guess, because nobody knows when running requests end
		p.Violated = []string{policy}
	}
	p.Policy = policy
	if v.Reason == limiter.ReasonBalance || v.Reason == limiter.ReasonHeld {
		p.Needed = needed
		p.Remaining = new(v.Remaining)
		p.InDoubt = new(v.InDoubt)
	}
	return p
}

// OwnerCalendars yields each policy whose periods follow an owner's billing day and time zone. It yields the policy's window, and
// the name under which records refer to the policy. That name stays the same after a rename; see [Names].
//
// A policy by key alone is not among them, although an owner's plan sets its limit. A limit may change while its bucket is in use.
// But a new billing day must reschedule the stored quotas, and the index lists a quota under its owner only if it counts by owner.
func (set *Settings) OwnerCalendars() iter.Seq2[string, calendar.Window] {
	return func(yield func(string, calendar.Window) bool) {
		for _, p := range set.policies.configured {
			w, ok := p.Rule.Calendar()
			// Limit.charge passes on the billing day only for a customer's quota. A bucket that strangers choose is never one; see Tenant.Account.
			followsBillingDay := ok && slices.Contains(p.by, ByOwner) && !p.strangersChoose()
			if !followsBillingDay {
				continue
			}
			more := yield(p.Stored, w)
			if !more {
				return
			}
		}
	}
}

// This part tells whether the settings still use a stored record.

// AppliesOverride reports whether an override for an owner, or else for an organization, changes a policy's limit.
func (set *Settings) AppliesOverride(policy string, ofOwner bool) bool {
	// Requests look an override up by the policy's original name, so they never find one that is stored under a later name.
	return set.StoredPolicy(policy) == policy && set.CheckOverride(policy, 0, ofOwner) == ""
}

// SpendsBalance reports whether a policy spends this balance.
func (set *Settings) SpendsBalance(name quota.BalanceName) bool {
	p := set.Configured(name.Policy)
	return p.IsBalance() && p.Stored == name.Policy && p.BalanceBy() == name.By
}

// CountsQuota reports whether a configured policy counts in this quota.
func (set *Settings) CountsQuota(limits Limits, id quota.ID, label *quota.Label) bool {
	p, of := set.Configured(label.Policy.Name), label.Subject
	if p == nil || p.byChoice || set.LacksRoute(p.Name, of.Route) {
		return false
	}
	subject := subjectParts{organization: of.Organization, owner: of.Owner, key: of.Key, user: of.User, route: of.Route}
	return p.charge(limits, &subject, 1).Quota == id
}

// LacksRoute reports whether a policy exists, but has no counter for a route with this name. It is false for an empty name.
func (set *Settings) LacksRoute(policy, route string) bool {
	p := set.Configured(policy)
	if p == nil || route == "" {
		return false
	}
	selected := set.Route([]byte(route)) != nil && p.hasRoute(route) && p.counterAt(route) == route
	return !selected
}
