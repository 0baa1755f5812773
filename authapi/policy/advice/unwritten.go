package advice

import (
	"net/http"
	"slices"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

// This file finds the requests that would pay a price that nobody has written for them.

// UnwrittenKind says which requests pay an unwritten price.
type UnwrittenKind int

const (
	// OtherTagsCountFields means that some tags have prices, and that the others pay one unit for each unit of the fields.
	OtherTagsCountFields UnwrittenKind = iota + 1
	// OtherTagsPayRule means that some tags have prices, and that the others pay a rule's cost of 1. That is also the default.
	OtherTagsPayRule
	// GetPaysDefault means that a route sells POST requests by their fields, and that a GET of any path below it pays the default cost.
	GetPaysDefault
	// NoDefault means that a response which states no cost pays its advance.
	NoDefault
)

// Unwritten is a price that a policy charges at a route, although the settings do not name it for those requests.
type Unwritten struct {
	Kind  UnwrittenKind
	Route int // an index; -1 if there are no routes
	// Rules has the indexes of the rules that cost 1, for OtherTagsPayRule. It is empty if the route has no rules.
	Rules []int
	// OnlyUntagged means that the tag "*" has a price, so that only the requests without a tag are concerned.
	OnlyUntagged bool
	Default      int64 // for GetPaysDefault
}

// UnwrittenPrices returns the unwritten prices of a valid policy.
func UnwrittenPrices(p *policy.Policy, routes []route.Route) (list []Unwritten) {
	table := policy.PriceTable(p)
	if table == nil {
		return nil
	}
	if len(routes) == 0 { // a service can still state a tag
		if u, ok := otherTags(p, new(route.Route), table.At("")); ok {
			u.Route = -1
			list = append(list, u)
		}
	}
	// Rows with tags are meant for the routes that get tags. If there are no such routes, tag_field is missing.
	someGetTags := slices.ContainsFunc(routes, func(r route.Route) bool {
		return policy.HasRoute(p, policy.RouteName(&r)) && policy.GetsTags(&r, table)
	})
	for i := range routes {
		r := &routes[i]
		if !policy.HasRoute(p, policy.RouteName(r)) {
			continue
		}
		prices := table.At(policy.RouteName(r))
		meantForTags := policy.GetsTags(r, table) || !someGetTags
		if u, ok := otherTags(p, r, prices); ok && meantForTags {
			u.Route = i
			list = append(list, u)
		}
		if prices.LacksDefault() && highestCost(p, r) > 0 {
			list = append(list, Unwritten{Kind: NoDefault, Route: i})
		}
		if cost := defaultOfGet(p, r, prices); cost > 0 {
			list = append(list, Unwritten{Kind: GetPaysDefault, Route: i, Default: cost})
		}
	}
	return list
}

// otherTags reports whether some tags have a price at the route, and the others have none.
func otherTags(p *policy.Policy, r *route.Route, prices *price.List) (u Unwritten, ok bool) {
	base := prices.Untagged
	charged := func(rule route.RouteRule) bool { return chargesRule(p, rule) }
	if base.Cost != nil || !slices.ContainsFunc(policy.RulesOf(r), charged) {
		return u, false
	}
	u.OnlyUntagged = slices.ContainsFunc(prices.Tagged, func(row *price.Price) bool { return slices.Contains(row.Tags, "*") })
	if base.Finder != nil {
		u.Kind = OtherTagsCountFields
		// A row that changes only an estimate, such as cost_default, leaves all tags with the same price.
		hasPrice := func(row *price.Price) bool { return row.Cost != nil || row.Tokens != nil || len(row.PerMillion) > 0 }
		return u, price.CountsFields(base.Finder) && slices.ContainsFunc(prices.Tagged, hasPrice)
	}
	u.Kind = OtherTagsPayRule
	for i, rule := range r.Rules {
		if chargesRule(p, rule) && rule.Cost <= 1 {
			u.Rules = append(u.Rules, i)
		}
	}
	costsOne := len(u.Rules) > 0 || len(r.Rules) == 0
	return u, costsOne && len(prices.Tagged) > 0
}

// defaultOfGet returns the default cost that a GET would pay at a wide route that is meant for POST requests, or 0.
func defaultOfGet(p *policy.Policy, r *route.Route, prices *price.List) int64 {
	row := prices.Untagged // a response without the fields seldom has a tag
	switch {
	case len(p.Methods) > 0, r.Exact, row.Finder == nil || !row.Finder.HasFields():
		return 0
	case policy.PaidRule(p, r, http.MethodGet) < 0, policy.PaidRule(p, r, http.MethodPost) < 0:
		return 0
	}
	return row.DefaultCost(0)
}

// PricedRoute is a route whose responses state what they cost under an enforced policy.
type PricedRoute struct {
	Route      int  // an index
	ReadsUsage bool // see [price.ReadsUsage]
	HasSheet   bool // one of its prices is a [price.Sheet]
}

// PricedRoutes returns the priced routes of a valid policy.
func PricedRoutes(p *policy.Policy, routes []route.Route) (list []PricedRoute) {
	table := policy.PriceTable(p)
	if table == nil || p.Shadow || !table.ReadsAnswers {
		return nil
	}
	for i := range routes {
		name := policy.RouteName(&routes[i])
		if prices := table.At(name); prices.ReadsCost() && policy.HasRoute(p, name) && highestCost(p, &routes[i]) > 0 {
			list = append(list, PricedRoute{Route: i, ReadsUsage: price.ReadsUsage(prices.AllFields), HasSheet: price.HasSheet(prices.AllFields)})
		}
	}
	return list
}

// highestCost returns the highest cost of the route's rules that the policy charges, or 0 if it charges none.
func highestCost(p *policy.Policy, r *route.Route) (cost int64) {
	for _, rule := range policy.RulesOf(r) {
		if chargesRule(p, rule) {
			cost = max(cost, rule.Cost, 1)
		}
	}
	return cost
}

// chargesRule reports whether the policy charges some of a rule's requests.
func chargesRule(p *policy.Policy, rule route.RouteRule) bool {
	return !rule.Free && (slices.Contains(rule.Methods, "*") || rule.Overlaps(p.Methods))
}
