package policy

import (
	"encoding/binary"
	"slices"

	"sluice/authapi/policy/route"
)

// grouper builds the policies' groups. A policy selects callers and routes independently. So its routes are looked up once, and all
// kinds of callers that have the same policies share their sets.
type grouper struct {
	policies []*Limit
	routes   []*route.CompiledRoute
	covered  [][]*route.CompiledRoute // by policy
	built    map[string]builtGroup    // by the policies that count a caller
}

type builtGroup struct {
	policyGroup
	tooMany *TooManyPoliciesError
}

func newGrouper(policies []*Limit, routes []*route.CompiledRoute) *grouper {
	g := &grouper{policies: policies, routes: routes, covered: make([][]*route.CompiledRoute, len(policies)), built: map[string]builtGroup{}}
	for i, p := range policies {
		for _, r := range routes {
			if p.hasRoute(r.Name) {
				g.covered[i] = append(g.covered[i], r)
			}
		}
	}
	return g
}

// group builds each route's set from the policies that count selects. count must treat all routes of a policy alike. The error is
// about the first route that has too many.
func (g *grouper) group(count func(*Limit, *route.CompiledRoute) bool) (*policyGroup, *TooManyPoliciesError) {
	const withoutRoute, atRoutes = 1, 2
	counts := make([]byte, len(g.policies))
	for i, p := range g.policies {
		if count(p, nil) {
			counts[i] |= withoutRoute
		}
		if len(g.covered[i]) > 0 && count(p, g.covered[i][0]) {
			counts[i] |= atRoutes
		}
	}
	built, known := g.built[string(counts)]
	if !known {
		selected := make([][]*Limit, len(g.routes)+1) // by slot
		for i, p := range g.policies {
			if counts[i]&withoutRoute != 0 {
				selected[0] = append(selected[0], p)
			}
			if counts[i]&atRoutes != 0 {
				for _, r := range g.covered[i] {
					selected[r.Slot()] = append(selected[r.Slot()], p)
				}
			}
		}
		built = g.build(selected)
		g.built[string(counts)] = built
	}
	if built.tooMany != nil {
		return &built.policyGroup, new(*built.tooMany)
	}
	return &built.policyGroup, nil
}

// build makes the sets of these policies, by slot. Routes with the same policies share a set.
func (g *grouper) build(selected [][]*Limit) (built builtGroup) {
	sets := map[string]*policySet{}
	var id []byte
	for slot, policies := range selected {
		id = id[:0]
		for _, p := range policies {
			id = binary.AppendUvarint(id, uint64(p.index))
		}
		set := sets[string(id)]
		if set == nil {
			set = newPolicySet(policies)
			sets[string(id)] = set
			if built.tooMany == nil && mostAtOnce(policies) >= MaxCharges { // the layer's policy counts too
				built.tooMany = g.tooMany(slot, policies)
			}
		}
		built.routes = append(built.routes, set)
	}
	built.managing = built.routes[0].managing()
	return built
}

func (g *grouper) tooMany(slot int, policies []*Limit) *TooManyPoliciesError {
	err := new(TooManyPoliciesError)
	if slot > 0 {
		err.Route = g.routes[slot-1].Name
	}
	for _, p := range policies {
		err.Policies = append(err.Policies, p.Name)
	}
	return err
}

func newPolicySet(policies []*Limit) *policySet {
	set := new(policySet)
	for _, p := range policies {
		if p.Shadow {
			set.shadow = append(set.shadow, p)
			continue
		}
		set.enforced = append(set.enforced, p)
		if p.readsChoice() {
			set.byChoice = append(set.byChoice, p)
		}
	}
	slices.SortStableFunc(set.enforced, func(a, b *Limit) int { return chargeOrder(a.Rule) - chargeOrder(b.Rule) })
	return set
}
