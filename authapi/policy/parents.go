package policy

import (
	"slices"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

// This file makes the policies and prices that name a route cover its children.

// WithParents returns a copy of the policies that knows the parents of the routes. [Compile] calls it itself. The methods of a Policy
// take every route for one without a parent until then.
func WithParents(policies []Policy, routes []route.Route) []Policy {
	policies = slices.Clone(policies)
	parents := route.ParentsOf(routes)
	for i := range policies {
		policies[i].parents = parents
	}
	return policies
}

// HasRoute reports whether the policy selects the route with this name.
func HasRoute(p *Policy, name string) bool { return p.parents.Selects(p.Routes, name) }

// hasRoute reports whether p selects the route with this name.
func (p *Limit) hasRoute(name string) bool { return p.parents.Selects(p.routes, name) }

// PriceTable returns the policy's prices at all routes, or nil; see [price.NewTable].
func PriceTable(p *Policy) *price.Table {
	return price.NewTable(p.Cost, p.Prices).WithParents(p.parents)
}

// counterAt returns the route in whose bucket p counts the requests to a route. A child uses its parent's, unless p names the child.
func (p *Limit) counterAt(name string) string {
	if len(p.parents) > 0 {
		name, _ = p.parents.Nearest(name, p.routes)
	}
	return name
}

// pricesAlike reports whether a and b are in one family, and p charges the same at both.
func (p *Limit) pricesAlike(a, b *route.CompiledRoute) bool {
	rootA, _ := p.parents.Nearest(a.Name, nil)
	rootB, _ := p.parents.Nearest(b.Name, nil)
	related := rootA == rootB && (a == b || a.Parent != nil || b.Parent != nil) // two unrelated routes may have one name
	return related && p.hasRoute(a.Name) == p.hasRoute(b.Name) && p.prices.At(a.Name) == p.prices.At(b.Name)
}
