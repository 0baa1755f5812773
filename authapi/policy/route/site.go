package route

import (
	"bytes"
	"slices"

	"sluice/authapi/web"
)

// This file compares the host that a client names with the site that its forward-auth proxy serves. Most proxies select the application by
// something else than that host. So the site selects the route, and the client's host must select an equal one. equal.go says what is equal.

// Sites knows which routes are equal, and which hosts have equal routes. It is immutable. nil means that no route has a host.
type Sites struct {
	matcher *Matcher
	// class and groupOf have an entry for each slot. The first is for requests without a route.
	class   []int        // the same for equal routes
	groupOf []*hostGroup // nil unless the route is for exactly one host
	groups  []*hostGroup
}

// hostGroup is the hosts that have equal routes for all paths. So many tenants cost a check no more than one.
type hostGroup struct {
	hosts  []string // as the routes name them; empty for the hosts that no route names
	sample []byte   // a name that selects these routes
	// partial means that the routes only add paths to the other sites. So they refuse nothing by having no route.
	partial bool
}

// enter returns the refusal of a check, unless the client's host has selected routes that equal the site's. own are the host's routes. If
// the site has routes, enter replaces own with them. It allocates only if it refuses, or if a path has several readings.
func (s *Sites) enter(q *Request, host []byte, own *place) *web.Problem {
	site := HostOnly(q.Site)
	if own.byHost && bytes.EqualFold(site, host) {
		return nil
	}
	pattern := isPattern(site)
	if (pattern || oneHost(q.Site)) && s.matcher.firstOfHost(site) != nil {
		there, ok := s.matcher.locate(q, site)
		if !ok || !s.equal(own, &there) {
			return siteMismatch(unequalHost, &there, own)
		}
		*own = there
		return nil
	}
	// The site has no route. So the request may go to the application of any host, or of any that the pattern covers.
	covered := func(g *hostGroup) bool {
		return slices.ContainsFunc(g.hosts, func(name string) bool { return patternCovers(site, name) })
	}
	pattern = pattern && slices.ContainsFunc(s.groups, covered)
	for _, g := range s.groups {
		if g == s.groupOf[own.route.Slot()] || (pattern && !covered(g)) {
			continue
		}
		there, ok := s.matcher.locate(q, g.sample)
		if !ok || s.differs(own, g, &there) {
			return siteMismatch(unnamedSite, &there, own)
		}
	}
	return nil
}

// differs reports whether a group's routes for a path, which are there, stand against a request with the routes own.
func (s *Sites) differs(own *place, g *hostGroup, there *place) bool {
	silent := g.partial && there.route == nil && len(there.others) == 0
	return !silent && !s.equal(own, there)
}

// equal reports whether a request has to meet the same at both places, in every reading of its path.
func (s *Sites) equal(a, b *place) bool {
	return s.class[a.route.Slot()] == s.class[b.route.Slot()] && s.includes(a, b) && s.includes(b, a)
}

// includes reports whether a has an equal route for each other reading of b.
func (s *Sites) includes(a, b *place) bool {
	found := func(wanted *CompiledRoute) bool {
		equal := func(r *CompiledRoute) bool { return s.class[r.Slot()] == s.class[wanted.slot] }
		return equal(a.route) || slices.ContainsFunc(a.others, equal) || slices.ContainsFunc(a.rest, equal)
	}
	return every(b.others, found) && every(b.rest, found)
}

// isPattern reports whether a name is a host with "*" as its first or last label.
func isPattern(name []byte) bool {
	fixed, found := bytes.CutPrefix(name, []byte(wildcard))
	if !found {
		fixed, found = bytes.CutSuffix(name, []byte(".*"))
	}
	return found && oneHost(fixed)
}

// patternCovers reports whether a name with "*" at one end covers a host. As in nginx, the "*" stands for any number of labels.
func patternCovers(pattern []byte, host string) bool {
	fixed := len(pattern) - len("*")
	switch {
	case len(host) <= fixed:
		return false
	case pattern[0] == '*':
		return web.EqualFold(pattern[1:], host[len(host)-fixed:])
	}
	return web.EqualFold(pattern[:fixed], host[:fixed])
}

// SiteCure says how a proxy names its site. It never suggests the refused host, because that name would open the site.
const SiteCure = `write its application's host in the proxy's file: "set $sluice_site HOST;" in nginx, "vars sluice_site HOST" in Caddy, ` +
	`"set-var(txn.sluice_site) str(HOST)" in HAProxy, or the header X-Forwarded-Site`

const (
	unnamedSite = "the routes differ by host, and the proxy names no site that has a route; give each application its own site, and " + SiteCure +
		"; a route must have that host"
	unequalHost = "this host has other rules than the site that the proxy names in sluice_site or X-Forwarded-Site; give each application its own site; " +
		"an alias or a health check needs equal routes for both hosts, never another name for the site"
)

// siteMismatch returns the 403 for a request whose routes at the site differ from those at the client's host.
func siteMismatch(detail string, site, own *place) *web.Problem {
	p := Unclear("site_mismatch", detail)
	for _, r := range [...]*CompiledRoute{site.route, own.route} {
		if r != nil && r.host != "" {
			return p.CausedBy(r.Setting("host", r.host))
		}
	}
	return p
}
