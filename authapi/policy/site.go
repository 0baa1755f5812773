package policy

import (
	"fmt"

	"sluice/authapi/policy/route"
)

// This file compares the routes of different hosts, for the checks of forward-auth proxies. Package route compares what a route says itself.

// CompareSites prepares [Settings.Sites]. noPreflights is as in [route.Request]. Call it once, after [Settings.UseIssuers] and
// [Settings.UseBarriers], and before the set is used.
func (set *Settings) CompareSites(noPreflights bool) {
	set.sites = set.matcher.CompareSites(noPreflights, set.counting)
}

// Sites returns the result of [Settings.CompareSites], which may be nil.
func (set *Settings) Sites() *route.Sites { return set.sites }

// counting returns a text that two routes have in common if they have the same issuers, barriers, policies and prices.
func (set *Settings) counting(r *route.CompiledRoute) string {
	var b []byte
	for i := range set.audiences {
		b = fmt.Append(b, set.audiences[i].ValidAt(r))
	}
	if set.barriers != nil {
		for _, barrier := range set.barriers[r.Slot()] {
			b = fmt.Append(b, " ", barrier.Issuer, barrier.Methods, barrier.Finding)
		}
	}
	for _, p := range set.policies.configured {
		if p.Shadow || !p.hasRoute(r.Name) { // trying a policy out must refuse nothing
			continue
		}
		b = fmt.Append(b, " ", p.Name)
		if p.prices == nil {
			continue
		}
		// A check has no tag, and no response that could state a cost. Without a fixed price, it pays the rule's cost.
		if cost := p.prices.At(r.Name).Untagged.Cost; cost != nil {
			b = fmt.Append(b, "=", *cost)
		}
	}
	return string(b)
}
