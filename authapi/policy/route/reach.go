package route

import (
	"fmt"
	"iter"
	"net"
	"slices"
	"strings"
	"unique"
)

// This file finds the pairs of routes in which one leads to the other's paths. guard.go compares their conditions. Requests never run
// this code. It assumes an application that ignores Host. It cannot see one application under two addresses, or a proxy's rewrites.

// Way says how a route leads to the paths of another.
type Way int

// The ways.
const (
	WayBelow     Way = iota // its path is narrower, and it wins
	WayOverlap              // it wins some of the paths, because a segment of the other route is "{name}"
	WayHostWins             // it wins because it names its host more exactly
	WayOtherHost            // it serves the paths on a host that the other route lacks
	WayRewrite              // it sends the upstream these paths, because of a stripped prefix or a base path
)

// Reach says that Route leads to paths of Guarded.
type Reach struct {
	Route, Guarded *CompiledRoute
	Way            Way
	// Host and Path are those of a request that shows it. Host is "" if no route has one.
	Host, Path string
	// Narrower means that Route leads to only some of the paths of Guarded, and to no others.
	Narrower bool
	// OfParent means that Guarded is the parent of Route, or has the same conditions as that.
	OfParent bool
	// Above are the routes that cover all paths of Guarded.
	Above []*CompiledRoute
	// Paths returns the paths of Route that lead there.
	Paths func() *Paths
}

// Reaches returns each way by which a route leads to the paths of one with other guards, unless it lists that in [Route.Bypasses]. If a
// nearer route stands between two routes, it is compared with both in their place. A child that has only its parent's guards is
// represented by the parent. payment returns a text that two routes have in common if their requests pay alike. A route for which
// evades is true does not take the place of the guarded one.
func (m *Matcher) Reaches(payment func(*CompiledRoute) string, evades func(r, guarded *CompiledRoute) bool) iter.Seq[Reach] {
	return func(yield func(Reach) bool) {
		s := newSearch(m, payment)
		s.evades = evades
		for _, r := range s.routes {
			if r.ServesMetadata() {
				continue
			}
			for _, g := range s.routes {
				if g.guards != r.guards && !g.bare && !slices.Contains(r.bypasses, g.Name) && !s.reaches(r, g, yield) {
					return
				}
			}
		}
	}
}

type search struct {
	routes    []*searched // in the order of trying
	byHost    bool
	filler    segment   // a segment that no route has
	otherHost []byte    // a host that no route names
	buffer    []segment // of sample
	evades    func(r, guarded *CompiledRoute) bool
}

// searched is a route with what the search knows about it.
type searched struct {
	*CompiledRoute
	guards     unique.Handle[string] // equal for routes with the same guards
	sampleHost []byte                // one that only routes with this host and broader ones serve
	strip      int                   // the number of segments that its upstreams do not get
	mounts     []mount
	// rivals win over the route at some of its paths, on sampleHost. above cover all of its paths there.
	rivals, above []*searched
	aboveRoutes   []*CompiledRoute // the same as above
	// replacements are the rivals that have only some of its paths, and send them to the same place.
	replacements []*searched
	wins         bool // some request reaches the route
	bare         bool // it is a child that changes no guard of the route from which it takes requests
}

// mount is a route's upstreams that have the same base path.
type mount struct {
	base      string
	front     []segment // of base
	addresses []string
	paths     shape // what these upstreams get
}

func newSearch(m *Matcher, payment func(*CompiledRoute) string) *search {
	s := newSampler(m.routes)
	s.byHost = m.byHost
	for _, r := range s.routes {
		r.guards = unique.Make(r.guardsText() + payment(r.CompiledRoute))
	}
	for _, r := range slices.Backward(s.routes) { // parents come first
		s.relate(r)
	}
	for _, r := range s.routes {
		r.replacements = slices.DeleteFunc(slices.Clone(r.rivals), func(rival *searched) bool {
			return !rival.stands() || !rival.shape.within(r.shape, folds(r, rival)) || !rival.sendsLike(r)
		})
	}
	return s
}

// newSampler returns a search that has only what is needed to make up requests for these routes.
func newSampler(routes []*CompiledRoute) *search {
	s := new(search)
	usedSegments, usedHosts := map[unique.Handle[string]]bool{}, map[string]bool{}
	for _, c := range routes {
		r := newSearched(c)
		s.routes = append(s.routes, r)
		usedHosts[c.host] = true
		all := c.shape.segments
		for _, mount := range r.mounts {
			all = slices.Concat(all, mount.front)
		}
		for _, segment := range all {
			usedSegments[segment.folded] = true
		}
	}
	s.filler = newSegment(unused("x", func(text string) bool { return usedSegments[newSegment(text).folded] }))
	otherDomain := unused("example", func(domain string) bool { return usedHosts["other."+domain] || usedHosts[wildcard+domain] })
	s.otherHost = []byte("other." + otherDomain)
	for _, r := range s.routes {
		r.sampleHost = []byte(r.host)
		if domain, isWildcard := CutWildcard(r.host); isWildcard {
			r.sampleHost = []byte(unused("other", func(label string) bool { return usedHosts[label+"."+domain] }) + "." + domain)
		} else if r.host == "" {
			r.sampleHost = s.otherHost
		}
	}
	return s
}

// unused returns word, with a number if it is used.
func unused(word string, used func(string) bool) string {
	text := word
	for n := 2; used(text); n++ {
		text = fmt.Sprint(word, n)
	}
	return text
}

func newSearched(c *CompiledRoute) *searched {
	r := &searched{CompiledRoute: c}
	if c.Settings.StripPrefix {
		r.strip = c.Prefix().depth
	}
	for _, u := range c.Upstreams {
		i := slices.IndexFunc(r.mounts, func(m mount) bool { return m.base == u.Base })
		if i < 0 {
			front := newShape(&Route{PathPrefix: u.Base}).segments
			i, r.mounts = len(r.mounts), append(r.mounts, mount{base: u.Base, front: front, paths: c.shape.replaceFront(r.strip, front)})
		}
		r.mounts[i].addresses = append(r.mounts[i].addresses, u.address())
	}
	for _, m := range r.mounts {
		slices.Sort(m.addresses)
	}
	return r
}

// SharesUpstream reports whether both routes have an upstream with the same address.
func (r *CompiledRoute) SharesUpstream(other *CompiledRoute) bool {
	return slices.ContainsFunc(r.Upstreams, func(own Upstream) bool {
		return slices.ContainsFunc(other.Upstreams, func(u Upstream) bool { return u.address() == own.address() })
	})
}

// address returns the upstream's host and port in one spelling. One application often listens on all names of its own machine.
func (u Upstream) address() string {
	host, port, err := net.SplitHostPort(u.Host)
	if err != nil {
		host, port = strings.Trim(u.Host, "[]"), "80"
		if u.Scheme == "https" {
			port = "443"
		}
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if ip := net.ParseIP(host); ip.IsLoopback() || ip.IsUnspecified() || strings.HasSuffix(host, ".localhost") {
		host = "localhost"
	}
	return net.JoinHostPort(host, strings.TrimLeft(port, "0"))
}

// relate fills in how r lies to the other routes. It must have run for the routes that are tried after r.
func (s *search) relate(r *searched) {
	var next *searched // gets requests of r if that is removed
	for _, other := range s.routes {
		fold := folds(r, other)
		if other == r || !r.shape.overlaps(other.shape, fold) || !other.serves(r.sampleHost) {
			continue
		}
		if r.shape.within(other.shape, fold) {
			r.above, r.aboveRoutes = append(r.above, other), append(r.aboveRoutes, other.CompiledRoute)
		}
		switch {
		case other.before(r.CompiledRoute):
			r.rivals = append(r.rivals, other)
		case next == nil && !other.bare:
			next = other
		}
	}
	_, r.wins = s.sample(r.shape, func(request shape) *searched { return r.covering(r.rivals, request) })
	if next != nil && next.CompiledRoute == s.nearestOwn(r.Parent) {
		r.bare = r.guards == next.guards && r.host == next.host && r.caseSensitive == next.caseSensitive && r.sendsLike(next)
	}
}

// nearestOwn returns the nearest among r and its ancestors that is not bare. r may be nil.
func (s *search) nearestOwn(r *CompiledRoute) *CompiledRoute {
	for r != nil && s.routes[r.slot-1].bare {
		r = r.Parent
	}
	return r
}

// folds reports whether the case of a path does not matter between two routes.
func folds(a, b *searched) bool { return !a.caseSensitive && !b.caseSensitive }

// covering returns the first of the routes that covers a request to r, or nil.
func (r *searched) covering(routes []*searched, request shape) *searched {
	for _, other := range routes {
		if request.within(other.shape, folds(r, other)) {
			return other
		}
	}
	return nil
}

// sendsLike reports whether both routes would send a request to the same upstreams, with the same path.
func (r *searched) sendsLike(other *searched) bool {
	return r.strip == other.strip && slices.EqualFunc(r.mounts, other.mounts, func(a, b mount) bool {
		return a.base == b.base && slices.Equal(a.addresses, b.addresses)
	})
}

// sample returns the shortest of the paths that no route takes away. taker returns the route that takes a path, or nil. A segment that
// no route has stands for all others, so only the length has to vary. The result is valid until the next call.
func (s *search) sample(paths shape, taker func(path shape) *searched) (path shape, ok bool) {
	s.buffer = s.fill(append(s.buffer[:0], paths.segments...))
	path = shape{s.buffer, true}
	for {
		switch r := taker(path); {
		case r == nil:
			return path, true
		case paths.exact || !r.exact: // a prefix takes the longer paths too
			return shape{}, false
		}
		path.segments = append(path.segments, s.filler)
	}
}

// fill replaces each "{name}" among the segments with the filler, and returns them.
func (s *search) fill(segments []segment) []segment {
	for i := range segments {
		if segments[i].isAny() {
			segments[i] = s.filler
		}
	}
	return segments
}

// view is the paths of two routes in a form in which equal paths lead to the same thing.
type view struct {
	own, guarded shape
	// ownMount and guardedMount are nil if the shapes are those of requests. Otherwise the shapes are what the upstream gets.
	ownMount, guardedMount *mount
	// otherApplication means that the routes do not send these paths to the same place. Only a narrower path counts then.
	otherApplication bool
}

// appendViews appends the views in which r and g have paths in common.
func appendViews(views []view, r, g *searched) []view {
	fold := folds(r, g)
	overlap := r.shape.overlaps(g.shape, fold)
	// A proxy or a service may send anywhere what it has asked about.
	same := overlap && (r.mounts == nil || g.mounts == nil) && !disjointHosts(r, g)
	for i := range r.mounts {
		for j := range g.mounts {
			own, guarded := &r.mounts[i], &g.mounts[j]
			switch {
			case !own.paths.overlaps(guarded.paths, fold), !shareAddress(own.addresses, guarded.addresses):
			case r.strip+g.strip == 0 && own.base == guarded.base:
				same = true
			default:
				views = append(views, view{own: own.paths, guarded: guarded.paths, ownMount: own, guardedMount: guarded})
			}
		}
	}
	if same || (overlap && r.below(g)) {
		views = slices.Insert(views, 0, view{own: r.shape, guarded: g.shape, otherApplication: !same})
	}
	return views
}

// below reports whether r has a narrower path than g, on a host that g serves.
func (r *searched) below(g *searched) bool {
	return r.shape.properlyWithin(g.shape, folds(r, g)) && g.serves(r.sampleHost)
}

func disjointHosts(a, b *searched) bool { return !a.serves(b.sampleHost) && !b.serves(a.sampleHost) }

// shareAddress reports whether two sorted lists have an entry in common.
func shareAddress(a, b []string) bool {
	return slices.ContainsFunc(a, func(address string) bool {
		_, found := slices.BinarySearch(b, address)
		return found
	})
}

// reaches yields each way by which r leads to paths of g. It returns false as soon as yield does.
func (s *search) reaches(r, g *searched, yield func(Reach) bool) bool {
	var room [2]view
	for _, v := range appendViews(room[:0], r, g) {
		fold := folds(r, g)
		narrower := v.own.properlyWithin(v.guarded, fold)
		between := func(m *searched) bool {
			return standsBetween(m, r, g, &v) && !s.evades(m.CompiledRoute, g.CompiledRoute)
		}
		if narrower && slices.ContainsFunc(r.above, between) {
			continue
		}
		path, ok := s.sample(v.own.intersect(v.guarded), func(path shape) *searched { return s.taker(r, g, &v, path) })
		if !ok {
			continue
		}
		reach := Reach{
			Route: r.CompiledRoute, Guarded: g.CompiledRoute, Way: wayOf(r, g, &v), Path: s.request(r, v.ownMount, path).path(),
			Narrower: narrower, OfParent: s.nearestOwn(r.Parent) == g.CompiledRoute, Above: g.aboveRoutes,
		}
		reach.Paths = s.pathsOf(r, g, v)
		if s.byHost {
			reach.Host = string(r.sampleHost)
		}
		if !yield(reach) {
			return false
		}
	}
	return true
}

// pathsOf returns [Reach.Paths].
func (s *search) pathsOf(r, g *searched, v view) func() *Paths {
	return func() *Paths {
		fold, common := folds(r, g), v.own.intersect(v.guarded)
		var replaced []shape
		for _, other := range g.replacements {
			paths := other.shape
			if v.guardedMount != nil {
				paths = paths.replaceFront(g.strip, v.guardedMount.front)
			}
			if !v.otherApplication && s.replaces(other, r, g) && paths.overlaps(common, fold) {
				replaced = append(replaced, r.requests(v.ownMount, common.intersect(paths)))
			}
		}
		return newPaths(r.CompiledRoute, r.requests(v.ownMount, common), replaced, fold)
	}
}

// replaces reports whether r is compared with other, which is among the replacements of g, in place of g.
func (s *search) replaces(other, r, g *searched) bool {
	return other != r && !s.evades(other.CompiledRoute, g.CompiledRoute)
}

// requests returns the requests to r for which the upstreams of m get these paths. If m is nil, the paths are requests already.
func (r *searched) requests(m *mount, paths shape) shape {
	if m == nil {
		return paths
	}
	return paths.replaceFront(len(m.front), r.shape.segments[:r.strip])
}

// request is requests for one path.
func (s *search) request(r *searched, m *mount, path shape) shape {
	request := r.requests(m, path)
	s.fill(request.segments)
	return request
}

// taker returns the route because of which a path of the view does not show that r reaches g, or nil.
func (s *search) taker(r, g *searched, v *view, path shape) *searched {
	request := s.request(r, v.ownMount, path)
	if !r.before(g.CompiledRoute) && g.serves(r.sampleHost) && request.within(g.shape, folds(r, g)) {
		return g // it wins, or the paths differ only in case, and the rules of both apply
	}
	if rival := r.covering(r.rivals, request); rival != nil {
		return rival
	}
	if v.otherApplication {
		return nil
	}
	// A narrower route can replace g at this path. Then r is compared with that one.
	request = s.request(g, v.guardedMount, path)
	for _, other := range g.replacements {
		if request.within(other.shape, folds(g, other)) && s.replaces(other, r, g) {
			return other
		}
	}
	return nil
}

// stands reports whether the route is compared with others in both directions, so that it can take the place of a broader one.
func (r *searched) stands() bool { return r.wins && !r.bare && !r.ServesMetadata() }

// standsBetween reports whether m is nearer to r than g is, and is compared with g itself. r is narrower than g in the view.
func standsBetween(m, r, g *searched, v *view) bool {
	if m == g || !m.stands() || !r.below(m) || (r.below(g) && !m.before(g.CompiledRoute)) {
		return false
	}
	fold := folds(m, g)
	if v.otherApplication {
		return m.shape.within(g.shape, fold)
	}
	var room [2]view
	return slices.ContainsFunc(appendViews(room[:0], m, g), func(theirs view) bool {
		alike := theirs.ownMount == nil
		if v.ownMount != nil {
			alike = theirs.ownMount != nil && m.sendsLike(r)
		}
		return alike && theirs.own.within(theirs.guarded, fold)
	})
}

func wayOf(r, g *searched, v *view) Way {
	switch {
	case v.ownMount != nil:
		return WayRewrite
	case !g.serves(r.sampleHost):
		return WayOtherHost
	case r.below(g):
		return WayBelow
	case r.hostRank > g.hostRank:
		return WayHostWins
	}
	return WayOverlap
}
