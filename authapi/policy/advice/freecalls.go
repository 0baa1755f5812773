package advice

import (
	"cmp"
	"net/http"
	"slices"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

// WideRoute sells all paths below it by their tokens, and no path there is free. So a POST that the provider does not charge for pays
// the default cost.
type WideRoute struct {
	Route   int // an index
	Default int64
	// MayBeExact means that the route has no children, and that no broader route would pass the paths below it to the same upstream.
	MayBeExact bool
}

// WideRoutes returns the wide routes of a valid policy. compiled is made from routes.
func WideRoutes(p *policy.Policy, routes []route.Route, compiled []*route.CompiledRoute) (list []WideRoute) {
	table := policy.PriceTable(p)
	if table == nil || p.Shadow {
		return nil
	}
	isFree := func(r *route.Route) bool {
		rules, post := policy.RulesOf(r), route.Methods{Sent: []byte(http.MethodPost)}
		i := slices.IndexFunc(rules, func(rule route.RouteRule) bool { return post.Among(rule.Methods) })
		return i >= 0 && (rules[i].Free || table.At(policy.RouteName(r)).Untagged.CostOr(1) == 0)
	}
	for _, r := range compiled {
		written, row := &routes[r.Index], table.At(r.Name).Untagged
		rule := policy.PaidRule(p, written, http.MethodPost)
		if written.Exact || rule < 0 || !price.HasSheet(row.Finder) || !policy.HasRoute(p, r.Name) {
			continue
		}
		freeChild := func(c *route.CompiledRoute) bool {
			return routes[c.Index].Exact && isFree(&routes[c.Index]) && c.SharesUpstream(r) && covers(r, c)
		}
		needsPrefix := func(other *route.CompiledRoute) bool {
			broader := other != r && !routes[other.Index].Exact && covers(other, r)
			return other.Parent == r || broader && other.SharesUpstream(r)
		}
		if !slices.ContainsFunc(compiled, freeChild) {
			cost := max(row.DefaultCost(cmp.Or(row.Hold, p.Hold)), policy.RulesOf(written)[rule].Cost, 1)
			list = append(list, WideRoute{Route: r.Index, Default: cost, MayBeExact: !slices.ContainsFunc(compiled, needsPrefix)})
		}
	}
	return list
}

// covers reports whether outer has the path of inner, at some host.
func covers(outer, inner *route.CompiledRoute) bool {
	return outer.Includes([]byte(outer.Host()), []byte(cmp.Or(inner.Path, "/")))
}
