package issuer

import (
	"maps"
	"slices"
)

// All stands in [Settings.Routes] for the audiences without an entry, and for all routes.
const All = "*"

// RoutesOf returns the entry of [Settings.Routes] that applies to an audience, or nil.
func (s *Settings) RoutesOf(audience string) []string {
	if names, ok := s.Routes[audience]; ok {
		return names
	}
	return s.Routes[All]
}

// checkRoutes checks Routes, but not whether the routes exist.
func (s *Settings) checkRoutes(fail func(field, format string, args ...any)) {
	const empty = `is empty: name the routes that take the tokens, or write ["*"] for all`
	if s.Routes != nil && len(s.Routes) == 0 {
		fail("routes", empty)
	}
	for _, audience := range slices.Sorted(maps.Keys(s.Routes)) {
		switch names := s.Routes[audience]; {
		case audience != All && !slices.Contains(s.Audience, audience):
			fail("routes", "%q is not in the issuer's audience: want one of %q", audience, s.Audience)
		case len(names) == 0, slices.Contains(names, ""):
			fail("routes", empty)
		case len(names) > 1 && slices.Contains(names, All):
			fail("routes", `"*" stands for all routes: remove it, or remove the other names`)
		}
	}
}
