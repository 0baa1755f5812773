package policy

import (
	"iter"
	"slices"

	"sluice/limiter/calendar"
)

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
