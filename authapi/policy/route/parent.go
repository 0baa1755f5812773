package route

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// A route with a parent is counted and priced as its parent is. Whoever loads the routes has copied the parent's settings into it.
// This file checks the link, and answers the questions that the copied values cannot.

// Inherited says which settings a route has taken from its parent. It lists only those that then mean more than their value.
type Inherited struct {
	Rules          bool // an issuer's routes that cover the parent cover this route too
	AnonymousLimit bool // both routes share the counter
	StripPrefix    bool // the parent's path is stripped
}

func nameOf(r *Route) string { return cmp.Or(r.Name, r.PathPrefix) }

// FindParents returns the index of each route's parent, or -1. It calls fail for each route whose Parent is not valid. Parents never
// form a cycle, because each is broader than its child.
func FindParents(routes []Route, fail func(i int, err error)) []int {
	parents := slices.Repeat([]int{-1}, len(routes))
	named := map[string][]int{}
	for i := range routes {
		name := nameOf(&routes[i])
		named[name] = append(named[name], i)
	}
	for i := range routes {
		if routes[i].Parent == "" {
			continue
		}
		var err error
		if parents[i], err = findParent(routes, named, i); err != nil {
			fail(i, err)
		}
	}
	for i := range routes {
		if name := movedSegment(routes, parents, i); name != "" {
			fail(i, fmt.Errorf("{%s} is another segment in the parent's path, and policies count by its name: rename it in this route", name))
		}
	}
	return parents
}

// findParent returns the index of the parent of the route i, or -1 and an error. named has the routes' indexes by their names.
func findParent(routes []Route, named map[string][]int, i int) (int, error) {
	child := &routes[i]
	others := func(name string) []int {
		return slices.DeleteFunc(slices.Clone(named[name]), func(j int) bool { return j == i })
	}
	found := others(child.Parent)
	switch {
	case len(found) == 0 && child.Parent == nameOf(child):
		return -1, errors.New("a route cannot be its own parent: name the broader route")
	case len(found) == 0:
		return -1, fmt.Errorf("%.80q is not the name of a route", child.Parent)
	case len(found) > 1:
		return -1, fmt.Errorf("%d routes are named %.80q: give the parent a name that no other route has", len(found), child.Parent)
	case nameOf(child) != child.Parent && len(others(nameOf(child))) > 0: // the parent's policies would count the other route too
		return -1, fmt.Errorf("another route is named %.80q too: give this route another name", nameOf(child))
	}
	parent := &routes[found[0]]
	if !newShape(child).properlyWithin(newShape(parent), false) {
		return -1, fmt.Errorf("%.80s is not narrower than the path of %.80s, which is %.80s: write a path below that, or the same path with exact = true",
			child.PathPrefix, child.Parent, parent.PathPrefix)
	}
	return found[0], nil
}

// movedSegment returns a {name} that the route i has at another position than one of its ancestors, or "".
func movedSegment(routes []Route, parents []int, i int) string {
	if parents[i] < 0 || !routes[i].Template {
		return ""
	}
	own := newPattern(&routes[i]).segments
	for above := parents[i]; above >= 0; above = parents[above] {
		theirs := newPattern(&routes[above]).segments
		for _, name := range theirs {
			if name != "" && slices.Contains(own, name) && slices.Index(own, name) != slices.Index(theirs, name) {
				return name
			}
		}
	}
	return ""
}

// Parents has the name of each child's parent, by the child's name.
type Parents map[string]string

// ParentsOf returns the valid links among the routes. It returns nil if there are none.
func ParentsOf(routes []Route) Parents {
	if !slices.ContainsFunc(routes, func(r Route) bool { return r.Parent != "" }) {
		return nil
	}
	parents := Parents{}
	for i, parent := range FindParents(routes, func(int, error) {}) {
		// An exact route has its parent's name by default. Whatever names the parent then names the child too.
		if name := nameOf(&routes[i]); parent >= 0 && name != routes[i].Parent {
			parents[name] = routes[i].Parent
		}
	}
	return parents
}

// Nearest returns the first among a route and its ancestors that is in names. If there is none, it returns the last, and false.
func (p Parents) Nearest(route string, names []string) (name string, found bool) {
	for !slices.Contains(names, route) {
		parent, ok := p[route]
		if !ok {
			return route, false
		}
		route = parent
	}
	return route, true
}

// Selects reports whether a setting's list of routes covers a route. An empty list covers all.
func (p Parents) Selects(names []string, route string) bool {
	if len(names) == 0 {
		return true
	}
	_, found := p.Nearest(route, names)
	return found
}

// linkParents sets the Parent of the compiled routes, which are still in the order of routes.
func (m *Matcher) linkParents(routes []Route) (problems []error) {
	parents := FindParents(routes, func(i int, err error) {
		problems = append(problems, &RouteError{Index: i, Name: nameOf(&routes[i]), Err: fmt.Errorf("parent: %w", err)})
	})
	for i, parent := range parents {
		if parent >= 0 {
			m.routes[i].Parent, m.routes[i].Inherited = m.routes[parent], routes[i].Inherited
		}
	}
	return problems
}

// Prefix returns the route whose path [Route.StripPrefix] removes: r itself, or the ancestor from which it has that setting.
func (r *CompiledRoute) Prefix() *CompiledRoute {
	for r.Inherited.StripPrefix {
		r = r.Parent
	}
	return r
}

// withSegment returns the nearest among r and its ancestors whose path has the segment {name}, or nil.
func (r *CompiledRoute) withSegment(name string) *CompiledRoute {
	for r != nil && !slices.Contains(r.segments, name) {
		r = r.Parent
	}
	return r
}
