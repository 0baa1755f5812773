package route

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// Area is the requests that one route covers, or that two overlapping routes have in common. The same routes cover all of its
// requests that lie in no narrower area, so one sample stands for them.
type Area struct {
	Host, Path             string // as a route would have them
	Exact                  bool
	SampleHost, SamplePath string

	shape shape
}

// Within reports whether outer has every request of a.
func (a *Area) Within(outer *Area) bool {
	return a.shape.within(outer.shape, false) && hostWithin(a.Host, outer.Host)
}

func hostWithin(host, outer string) bool {
	return outer == "" || host == outer || (rankOfHost(host) == rankOneHost && HostCovers(outer, []byte(host)))
}

// Areas returns the areas of routes, which may come from several matchers, and the area of all requests. An area comes before those
// within it, and their order does not depend on that of the routes. If ctx ends, some overlaps are missing, and complete is false.
func Areas(ctx context.Context, routes []*CompiledRoute) (areas []*Area, complete bool) {
	s := newSampler(append([]*CompiledRoute{{}}, routes...))
	seen := map[string]bool{}
	add := func(a *Area, host []byte) (isNew bool) {
		id := a.Host + a.shape.text(func(s *segment) string { return s.plain.Value() })
		if a.Exact {
			id += ";"
		}
		if seen[id] {
			return false
		}
		seen[id] = true
		if s.chooseSample(a, host) {
			areas = append(areas, a)
		}
		return true
	}
	var distinct []*searched
	for _, r := range s.routes {
		if add(&Area{Host: r.host, Path: cmp.Or(r.Path, "/"), Exact: r.shape.exact, shape: r.shape}, r.sampleHost) {
			distinct = append(distinct, r)
		}
	}
	for _, r := range distinct {
		for _, other := range distinct {
			if r.shape.overlaps(other.shape, false) && hostWithin(r.host, other.host) && ctx.Err() == nil {
				both := r.shape.intersect(other.shape)
				path := both.text(func(s *segment) string { return "/" + s.text })
				add(&Area{Host: r.host, Path: cmp.Or(path, "/"), Exact: both.exact, shape: both}, r.sampleHost)
			}
		}
	}
	slices.SortFunc(areas, compareAreas)
	return areas, ctx.Err() == nil
}

// chooseSample gives an area its sample. It reports false if narrower areas have all of its requests.
func (s *search) chooseSample(a *Area, host []byte) bool {
	path, ok := s.sample(a.shape, func(request shape) *searched {
		for _, r := range s.routes {
			if request.within(r.shape, false) && !a.shape.within(r.shape, false) && r.serves(host) {
				return r
			}
		}
		return nil
	})
	a.SampleHost, a.SamplePath = string(host), path.path()
	return ok
}

// text joins the segments, each with its slash. literal writes those that are not "{name}".
func (s shape) text(literal func(*segment) string) string {
	var text strings.Builder
	for i := range s.segments {
		if s.segments[i].isAny() {
			text.WriteString("/{name}")
		} else {
			text.WriteString(literal(&s.segments[i]))
		}
	}
	return text.String()
}

func compareAreas(a, b *Area) int {
	plain := func(s segment) string {
		if s.isAny() {
			return ""
		}
		return s.plain.Value()
	}
	order := cmp.Or(rankOfHost(a.Host)-rankOfHost(b.Host), strings.Compare(a.Host, b.Host),
		slices.CompareFunc(a.shape.segments, b.shape.segments, func(x, y segment) int { return strings.Compare(plain(x), plain(y)) }))
	switch {
	case order != 0, a.Exact == b.Exact:
		return order
	case a.Exact:
		return 1
	}
	return -1
}
