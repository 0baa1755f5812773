package route

import (
	"bytes"
	"math/big"
	"slices"

	"sluice/authapi/web"
)

// This file compares the host that a client names with the site that its forward-auth proxy serves. The host selects the rules, but
// most proxies select the application by something else. crossing.go prepares the comparison when the settings are compiled.

// AnySite is the site of a proxy that has not been told its name. It stands for every route that lacks a host or an upstream.
const AnySite = "*"

// Sites knows which routes lack a guard of another application's route. It is immutable. nil means that no route has a host.
type Sites struct {
	matcher *Matcher
	routes  []siteRoute // by slot; the first is for requests without a route
	hosts   [][]byte    // a name for each host that a route has
	// anyHosts are the hosts that AnySite stands for. Hosts with equal routes have one entry, so many tenants cost a check no more than one.
	anyHosts  [][]byte
	crossings []Reach
}

// siteRoute says how a route compares with the others. Its sets have a bit for each slot.
type siteRoute struct {
	keeps  big.Int // the route itself, and the routes of other hosts whose guards it has
	weaker big.Int // the routes of other applications of which it lacks a guard
	// weakerThanAny reports whether AnySite stands for a route in weaker.
	weakerThanAny bool
	// exposed is the guarded route of a crossing that has this route on either side, or nil. exposedAtAny is the same among the
	// crossings that AnySite leaves open.
	exposed, exposedAtAny *CompiledRoute
}

// SiteVerdict is the result of [Sites.Judge]. At most one of its fields is set.
type SiteVerdict struct {
	// Evaded is the site's route that the client's host would evade. The check must be refused.
	Evaded *CompiledRoute
	// Exposed is a route that another host could evade, because the check does not name its site.
	Exposed *CompiledRoute
	// Unrouted means that the client's host selects a route, and the site does not. So the site's name may protect nothing.
	Unrouted bool
}

// Judge compares a request with the site that gets it. n is the result of [Matcher.Match], and has no problem. site is a host, a name
// that begins with "*." or ends with ".*", or empty if the proxy does not say. Any other text counts as [AnySite].
//
// It allocates only if a path has several readings.
func (s *Sites) Judge(q *Request, n *Requirement, site []byte) SiteVerdict {
	if s == nil || (n.Route == nil && !q.Open) {
		return SiteVerdict{}
	}
	own, host, name := &s.routes[n.Route.Slot()], HostOnly(q.Host), HostOnly(site)
	switch {
	case len(site) == 0:
		return SiteVerdict{Exposed: own.exposed}
	case isPattern(name):
		return s.judgePattern(q, n, name)
	case oneHost(site) && bytes.EqualFold(name, host):
		return SiteVerdict{}
	case oneHost(site):
		return s.judgeHost(q, n, name)
	}
	if own.weakerThanAny {
		for _, host := range s.anyHosts {
			if evaded, _ := s.evaded(q, n, host, false); evaded != nil {
				return SiteVerdict{Evaded: evaded}
			}
		}
	}
	return SiteVerdict{Exposed: own.exposedAtAny}
}

func (s *Sites) judgeHost(q *Request, n *Requirement, site []byte) SiteVerdict {
	evaded, routed := s.evaded(q, n, site, true)
	return SiteVerdict{Evaded: evaded, Unrouted: evaded == nil && !routed && n.Route != nil}
}

// judgePattern is Judge for a site such as "*.example.com". Such a site tells its own hosts apart. Any other host is compared with all of them.
func (s *Sites) judgePattern(q *Request, n *Requirement, pattern []byte) SiteVerdict {
	if patternCovers(pattern, HostOnly(q.Host)) {
		p, _ := s.matcher.locate(q, pattern)
		return SiteVerdict{Unrouted: p.route == nil && n.Route != nil}
	}
	for _, host := range s.hosts {
		if !patternCovers(pattern, host) {
			continue
		}
		if evaded, _ := s.evaded(q, n, host, true); evaded != nil {
			return SiteVerdict{Evaded: evaded}
		}
	}
	return s.judgeHost(q, n, pattern)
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
func patternCovers(pattern, host []byte) bool {
	fixed := len(pattern) - len("*")
	switch {
	case len(host) <= fixed:
		return false
	case pattern[0] == '*':
		return bytes.EqualFold(host[len(host)-fixed:], pattern[1:])
	}
	return bytes.EqualFold(host[:fixed], pattern[:fixed])
}

// evaded returns a route that the request would have to pass at the host site, and evades at its own. routed reports whether the site
// has a route for the path. named is false if the proxy has only sent AnySite.
func (s *Sites) evaded(q *Request, n *Requirement, site []byte, named bool) (evaded *CompiledRoute, routed bool) {
	isEvaded := func(g *CompiledRoute) bool {
		if !named && !g.ofAnySite() {
			return false
		}
		unrouted := named && n.Route == nil && q.Open
		return (unrouted || s.isWeaker(n.Route, g)) && !s.readingKeeps(n, g)
	}
	p, _ := s.matcher.locate(q, site)
	if p.route == nil && !q.Open {
		// The site refuses this path, so the request needs the guards of all its routes.
		for _, g := range s.matcher.routes {
			if isEvaded(g) && g.serves(site) {
				return g, false
			}
		}
		return nil, false
	}
	if p.route != nil && isEvaded(p.route) {
		return p.route, true
	}
	for _, others := range [...][]*CompiledRoute{p.others, p.rest} {
		if i := slices.IndexFunc(others, isEvaded); i >= 0 {
			return others[i], p.route != nil
		}
	}
	return nil, p.route != nil
}

// isWeaker reports whether r lacks a guard of g, which belongs to another application. r may be nil.
func (s *Sites) isWeaker(r, g *CompiledRoute) bool { return s.routes[r.Slot()].weaker.Bit(g.slot) == 1 }

// readingKeeps reports whether another reading of the path gives the request the guards of g.
func (s *Sites) readingKeeps(n *Requirement, g *CompiledRoute) bool {
	keeps := func(r *CompiledRoute) bool { return s.routes[r.slot].keeps.Bit(g.slot) == 1 }
	return n.Rule != nil && slices.ContainsFunc(n.Rule.Readings, keeps)
}

// ofAnySite reports whether [AnySite] stands for the route. A route with a host and an upstream is a site of the gateway.
func (r *CompiledRoute) ofAnySite() bool {
	return r.host == "" || (r.Upstreams == nil && !r.servesMetadata())
}

// SiteMismatch returns the 403 for a request whose host would evade a route of the proxy's site.
func SiteMismatch(evaded *CompiledRoute) *web.Problem {
	return Unclear("site_mismatch", "this host has weaker rules than the site that the proxy serves; in the proxy's file, give each application its own site, "+
		"and write that application's host in sluice_site or X-Forwarded-Site; an alias or a health check needs a route with the same guards, "+
		"never another name for the site").CausedBy(evaded.Setting("host", evaded.host))
}
