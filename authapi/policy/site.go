package policy

import "sluice/authapi/policy/route"

// This file compares the routes of different hosts, for the checks of forward-auth proxies. Package route does all but the payment.

// CompareSites prepares [Set.Sites]. open is as in [route.Request]. Call it once, after [Set.UseSelfService] and before the set is used.
func (set *Set) CompareSites(open bool) {
	s := newBypassSearch(set)
	set.sites = set.matcher.CompareSites(open, s.payment, func(reach *route.Reach) bool { return len(s.appendBypasses(nil, reach)) > 0 })
}

// Sites returns the result of [Set.CompareSites], which may be nil.
func (set *Set) Sites() *route.Sites { return set.sites }

// Crossings returns [route.Sites.Crossings], each with a guard that it evades.
func (set *Set) Crossings() (found []Bypass) {
	s := newBypassSearch(set)
	for _, reach := range set.sites.Crossings() {
		found = append(found, s.appendBypasses(nil, &reach)[0])
	}
	return found
}
