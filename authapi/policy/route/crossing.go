package route

import (
	"fmt"
	"slices"
	"strings"
	"unique"
)

// This file finds the crossings: requests whose host selects a route that lacks a guard of another application's route. The search in
// reach.go leaves most such pairs alone, but a forward-auth proxy can send the requests of both to one application. site.go uses the result.

// CompareSites returns the comparison of the routes by their hosts, or nil if no route has one. open is as in [Request], and payment
// as in [Matcher.Reaches]. lacks reports whether the route of a Reach lacks any guard. A route with the slot 0 stands for none.
func (m *Matcher) CompareSites(open bool, payment func(*CompiledRoute) string, lacks func(*Reach) bool) *Sites {
	if !m.byHost {
		return nil
	}
	c := siteSearch{
		search: newSearch(m, payment), open: open, lacks: lacks,
		sites:   &Sites{matcher: m, routes: make([]siteRoute, len(m.routes)+1)},
		serving: map[string][]*searched{}, lacking: map[[2]unique.Handle[string]]bool{}, shown: map[string]bool{},
	}
	c.findHosts()
	for _, r := range c.routes {
		c.compare(r)
	}
	if open {
		c.compare(c.noRoute())
	}
	return c.sites
}

// Crossings returns one request for each host that has a guard which another host can evade. Its Route has the slot 0 if the request
// passes without a route.
func (s *Sites) Crossings() []Reach {
	if s == nil {
		return nil
	}
	return s.crossings
}

// RefusedAtAnySite reports whether a proxy that sends [AnySite] refuses a crossing.
func (r *Reach) RefusedAtAnySite() bool { return r.Guarded.ofAnySite() }

type siteSearch struct {
	*search
	open  bool
	lacks func(*Reach) bool
	sites *Sites

	serving map[string][]*searched            // by a route's host: all routes that serve it
	lacking map[[2]unique.Handle[string]]bool // caches lacks by the guards of both routes
	shown   map[string]bool                   // the hosts that have a crossing
}

// findHosts fills serving, and the hosts of the result.
func (c *siteSearch) findHosts() {
	var bypassed []string
	for _, r := range c.routes {
		bypassed = append(bypassed, r.bypasses...)
	}
	seen := map[string]bool{}
	for _, r := range c.routes {
		if c.serving[r.host] != nil {
			continue
		}
		var text strings.Builder // equal for hosts with equal routes
		for _, g := range c.routes {
			if !g.serves(r.sampleHost) {
				continue
			}
			c.serving[r.host] = append(c.serving[r.host], g)
			fmt.Fprintln(&text, g.hostRank, g.Place[len(g.host):], g.caseSensitive, g.ofAnySite(), g.guards.Value())
			if g.descendsFrom(bypassed) {
				fmt.Fprintln(&text, g.slot)
			}
		}
		if r.host != "" {
			c.sites.hosts = append(c.sites.hosts, r.sampleHost)
		}
		if !seen[text.String()] {
			seen[text.String()] = true
			c.sites.anyHosts = append(c.sites.anyHosts, r.sampleHost)
		}
	}
}

// noRoute returns a route that stands for the requests which pass without one.
func (c *siteSearch) noRoute() *searched {
	r := newSearched(&CompiledRoute{rules: []Rule{{all: true, Anonymous: true, Cost: 1}}})
	r.guards, r.sampleHost, r.rivals = unique.Make(""), c.otherHost, c.serving[""]
	return r
}

// compare compares a route with those of all other hosts.
func (c *siteSearch) compare(r *searched) {
	own := &c.sites.routes[r.slot]
	own.keeps.SetBit(&own.keeps, r.slot, 1)
	unserved := map[string]string{} // by host: a path of r that the host lacks, or ""
	for _, g := range c.routes {
		if g.host == r.host {
			continue
		}
		if !c.lacksGuard(r, g) {
			own.keeps.SetBit(&own.keeps, g.slot, 1)
			continue
		}
		if r.slot != 0 && !apart(r, g) {
			continue
		}
		own.weaker.SetBit(&own.weaker, g.slot, 1)
		own.weakerThanAny = own.weakerThanAny || g.ofAnySite()
		if r.servesMetadata() || g.servesMetadata() {
			continue // proxies ask no node about these paths
		}
		path := c.commonPath(r, g)
		if path == "" && !c.open {
			if _, known := unserved[g.host]; !known {
				unserved[g.host] = c.pathOutside(r, r.shape, c.serving[g.host])
			}
			path = unserved[g.host]
		}
		if path != "" {
			c.addCrossing(r, g, path)
		}
	}
}

func (c *siteSearch) lacksGuard(r, g *searched) bool {
	pair := [2]unique.Handle[string]{r.guards, g.guards}
	lacks, known := c.lacking[pair]
	if !known {
		lacks = c.lacks(&Reach{Route: r.CompiledRoute, Guarded: g.CompiledRoute, Way: WayOtherHost})
		c.lacking[pair] = lacks
	}
	return lacks
}

// apart reports whether two routes may lead to two applications, and r does not bypass g on purpose.
func apart(r, g *searched) bool {
	for own := r.CompiledRoute; own != nil; own = own.Parent {
		if g.descendsFrom(own.bypasses) {
			return false
		}
	}
	if r.mounts == nil || g.mounts == nil {
		return disjointHosts(r, g) || contests(r, g)
	}
	for _, own := range r.mounts {
		for _, guarded := range g.mounts {
			samePlace := own.base == guarded.base || own.paths.overlaps(guarded.paths, folds(r, g))
			if samePlace && shareAddress(own.addresses, guarded.addresses) {
				return false
			}
		}
	}
	return true
}

// contests reports whether r takes paths of g, if one of the two serves the other's host. Routes with separate paths complete one site.
// So does a narrower route for all other hosts, such as that for a health check by address.
func contests(r, g *searched) bool {
	fold := folds(r, g)
	narrower := r.shape.within(g.shape, fold) && !g.shape.within(r.shape, fold)
	return r.shape.overlaps(g.shape, fold) && (!narrower || !r.serves(g.sampleHost))
}

// descendsFrom reports whether the route or one of its ancestors has one of the names.
func (r *CompiledRoute) descendsFrom(names []string) bool {
	for r != nil && !slices.Contains(names, r.Name) {
		r = r.Parent
	}
	return r != nil
}

// commonPath returns a path that selects r at its host, and g at that of g. It returns "" if there is none.
func (c *siteSearch) commonPath(r, g *searched) string {
	if !r.shape.overlaps(g.shape, folds(r, g)) {
		return ""
	}
	return c.pathOutside(r, r.shape.intersect(g.shape), g.rivals)
}

// pathOutside returns one of the paths that selects r at its host, and that none of the others covers. It returns "" if there is none.
func (c *siteSearch) pathOutside(r *searched, paths shape, others []*searched) string {
	path, ok := c.sample(paths, func(path shape) *searched {
		if rival := r.covering(r.rivals, path); rival != nil {
			return rival
		}
		return r.covering(others, path)
	})
	if !ok {
		return ""
	}
	return path.path()
}

func (c *siteSearch) addCrossing(r, g *searched, path string) {
	for _, slot := range [...]int{r.slot, g.slot} {
		side := &c.sites.routes[slot]
		// A guarded route names itself, although it may be the weaker one in another crossing.
		if side.exposed == nil || slot == g.slot {
			side.exposed = g.CompiledRoute
		}
		if !g.ofAnySite() {
			side.exposedAtAny = g.CompiledRoute
		}
	}
	if !c.shown[g.host] {
		c.shown[g.host] = true
		crossing := Reach{Route: r.CompiledRoute, Guarded: g.CompiledRoute, Way: WayOtherHost, Host: string(r.sampleHost), Path: path}
		c.sites.crossings = append(c.sites.crossings, crossing)
	}
}
