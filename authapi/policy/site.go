package policy

import (
	"fmt"
	"math/big"
	"slices"

	"sluice/authapi/policy/route"
)

// This file compares the routes of different hosts, for the checks of forward-auth proxies. Package route does all but the payment.

// CompareSites prepares [Set.Sites]. open is as in [route.Request]. Call it once, after [Set.UseSelfService] and before the set is used.
func (set *Set) CompareSites(open bool) {
	s := newSiteSearch(set)
	set.sites = set.matcher.CompareSites(open, s.fixedPrices, func(reach *route.Reach) bool { return len(s.appendBypasses(nil, reach)) > 0 })
}

// Sites returns the result of [Set.CompareSites], which may be nil.
func (set *Set) Sites() *route.Sites { return set.sites }

// Crossings returns [route.Sites.Crossings], each with a guard that it evades.
func (set *Set) Crossings() (found []Bypass) {
	s := newSiteSearch(set)
	for _, reach := range set.sites.Crossings() {
		found = append(found, s.appendBypasses(nil, &reach)[0])
	}
	return found
}

func newSiteSearch(set *Set) *bypassSearch {
	s := newBypassSearch(set)
	s.ofSites = true
	return s
}

// underpaid returns the name of a policy of the guarded route that charges some caller less at the other route, or "".
func (s *bypassSearch) underpaid(reach *route.Reach, own, wanted *route.Rule, ownToll, wantedToll *toll) string {
	callers := s.scratch.And(s.admits(own), s.admits(wanted))
	for _, p := range wantedToll.policies {
		pays := own.Cost > 0 && slices.Contains(ownToll.policies, p) && p.priceAt(reach.Route, own) >= p.priceAt(reach.Guarded, wanted)
		if !pays && new(big.Int).And(callers, p.callers).Sign() != 0 {
			return p.Name
		}
	}
	return ""
}

// fixedPrices is [bypassSearch.payment] with the price of each rule under each policy.
func (s *bypassSearch) fixedPrices(r *route.CompiledRoute) string {
	text := []byte(s.payment(r))
	for _, p := range s.routes[r.Slot()].policies {
		r.EachRule(func(_ []string, rule *route.Rule) { text = fmt.Appendf(text, " %s=%d", p.Name, p.priceAt(r, rule)) })
	}
	return string(text)
}

// priceAt returns what a check pays at a rule that is not free. A check has no tag, and no response that could state a cost.
func (p *sellingPolicy) priceAt(r *route.CompiledRoute, rule *route.Rule) int64 {
	if p.prices == nil {
		return rule.Cost
	}
	return p.prices.At(r.Name).Untagged.CostOr(rule.Cost)
}
