package policy

import (
	"fmt"
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file closes what the findings in stored settings leave open. Whoever checks the settings says which barriers they need.

// UseBarriers gives the set its barriers. They must come from a set with the same routes. Call it only before the set is in use.
func (set *Settings) UseBarriers(barriers []route.Barrier) {
	set.barriers = nil
	if len(barriers) == 0 {
		return
	}
	set.barriers = make([][]*route.Barrier, len(set.Routes())+1)
	for i := range barriers {
		b := &barriers[i]
		set.barriers[b.Slot] = append(set.barriers[b.Slot], b)
	}
}

// Requirement returns what a request to r with this method has to meet, whichever path it has. See [route.CompiledRoute.Requirement].
func (set *Settings) Requirement(r *route.CompiledRoute, method []byte) route.Requirement {
	n := r.Requirement(method)
	if set.barriers != nil {
		set.raiseBarriers(&n, nil)
	}
	return n
}

// raiseBarriers adds the barriers of every route that the request may be for. path is nil if it is not known.
func (set *Settings) raiseBarriers(n *route.Requirement, path []byte) {
	raise := func(r *route.CompiledRoute) {
		for _, b := range set.barriers[r.Slot()] {
			if b.Covers(path, &n.Methods) {
				n.Raise(b)
			}
		}
	}
	if n.Route != nil {
		raise(n.Route)
	}
	if n.Rule != nil {
		for _, r := range n.Rule.OtherRoutes {
			raise(r)
		}
	}
}

// BarrierWithoutRoute returns the barrier that keeps a token from checks without a route, or nil.
func (set *Settings) BarrierWithoutRoute(t *issuer.Token) *route.Barrier {
	if set.barriers == nil {
		return nil
	}
	for _, b := range set.barriers[0] {
		if set.stops(b, &Holder{Token: t}) {
			return b
		}
	}
	return nil
}

// stops reports whether a barrier keeps a valid credential out.
func (set *Settings) stops(b *route.Barrier, h *Holder) bool {
	switch {
	case b.Own && h.Token != nil:
		return false
	case b.Issuer != "" && (h.Token == nil || h.Token.Issuer != b.Issuer):
		return false
	case b.Callers != nil && h.Payer != nil && !slices.Contains(b.Callers, h.kind()):
		return false
	}
	return b.Rule == nil || !set.admits(h, b.Rule)
}

func (h *Holder) kind() route.Caller {
	kind := route.Caller{Layer: policyUser, Environment: state.EnvLive, Plan: h.Payer.PlanName(), Owned: h.Payer.countedOwner() != ""}
	if h.Payer.key != "" {
		kind.Layer = policyAPIKey
	}
	if h.Test {
		kind.Environment = state.EnvTest
	}
	return kind
}

// maxBarriers bounds the ways that are closed one by one at a route. Settings can have a way for each pair of routes, and no request
// meets the guards of so many routes at once.
const maxBarriers = 256

// BypassBarriers returns the barriers that make the requests on each way around a guard meet that guard.
//
// [Settings.Bypasses] lets a route stand for the similar ones below it, because its cure would make them findings. Until then they are
// ways too. So the search is repeated, and a route that has a way no longer stands for others.
func (set *Settings) BypassBarriers() []route.Barrier {
	s := newBypassSearch(set)
	evading := map[[2]*route.CompiledRoute]bool{}
	evades := func(r, guarded *route.CompiledRoute) bool { return evading[[2]*route.CompiledRoute{r, guarded}] }
	for {
		known, bySlot := len(evading), make([][]route.Barrier, len(s.routes))
		for reach := range set.matcher.Reaches(s.payment, evades) {
			closing := s.barriers(&reach)
			if closing == nil {
				continue
			}
			evading[[2]*route.CompiledRoute{reach.Route, reach.Guarded}] = true
			switch at := &bySlot[reach.Route.Slot()]; {
			case len(*at) < maxBarriers:
				*at = append(*at, closing...)
			case (*at)[len(*at)-1].Except != nil:
				*at = append(*at, route.Barrier{Slot: reach.Route.Slot(), Methods: []string{"*"}, Finding: closing[0].Finding, Setting: closing[0].Setting})
			}
		}
		if len(evading) == known {
			return slices.Concat(bySlot...)
		}
	}
}

// barriers returns those that close one way. The Except of each is not nil.
func (s *bypassSearch) barriers(reach *route.Reach) (barriers []route.Barrier) {
	groups := s.byTerms(reach)
	for _, g := range groups {
		lacking := s.lacking(reach, &g.terms)
		if lacking.kinds == nil {
			continue
		}
		through, guarded := reach.Route.Name, reach.Guarded.Name
		b := route.Barrier{
			Slot: reach.Route.Slot(), Paths: reach.Paths(), Methods: g.methods, Except: []string{},
			Setting: web.Setting("routes." + through + " leads to the paths of routes." + guarded),
			Finding: fmt.Sprintf("the route %s leads around a guard of the route %s, so that guard applies here too; "+
				"the operator can give %[1]s that guard, or write bypasses = [%[2]q] in it", through, guarded),
		}
		if slices.Contains(g.methods, s.otherMethod()) {
			b.Methods = append(slices.Clip(g.methods), "*")
		}
		for _, other := range groups {
			if other != g {
				b.Except = append(b.Except, other.methods...)
			}
		}
		if lacking.unpaid != nil { // Sluice cannot know what the request should cost, so it is refused
			unpaid := b
			unpaid.Finding = fmt.Sprintf("the route %s leads around %s, which pays for the route %s; "+
				"the operator can make %[2]s charge %[1]s too, or write bypasses = [%[3]q] in it", through, lacking.policy, guarded)
			for i, c := range s.callers {
				if lacking.unpaid.Bit(i) == 1 {
					unpaid.Callers = append(unpaid.Callers, c)
				}
			}
			barriers = append(barriers, unpaid)
		}
		b.Rule, b.Networks = reach.Guards(lacking.kinds, g.terms.wanted, b.Finding)
		barriers = append(barriers, b)
	}
	return barriers
}
