package effects

import (
	"cmp"
	"context"
	"net/http"
	"reflect"
	"slices"

	"sluice/authapi/base/distinct"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

// This file chooses the requests. They come from the routes of both versions, so that a path that moves shows.

// area is requests that differ only in their method, as far as the routes can tell.
type area struct {
	*route.Area
	index   int                    // in the order of the rows
	routes  []*route.CompiledRoute // for each version, the one that covers the area, or nil
	methods []string               // otherMethod stands for all that are not named
	used    []string               // those of methods with which somebody gets in under the new version, as far as they are sampled
	proxied bool                   // see edge.SampleRequest
	changed bool                   // its route's settings differ between the versions
	isNew   bool                   // it is the own place of a new route
	arrival bool                   // a moved route takes it over
	fell    bool                   // another route that was there before takes it over
	// origin is nil, unless the area compares a moved route with itself. The old version then decides the requests of origin.
	origin *route.Area
}

// matchRoutes finds what each route has become. A route stays itself if it keeps its name or its place.
func (c *comparison) matchRoutes() {
	c.later, c.earlier = map[*route.CompiledRoute]*route.CompiledRoute{}, map[*route.CompiledRoute]*route.CompiledRoute{}
	if c.before == nil {
		return
	}
	sameName := func(a, b *route.CompiledRoute) bool { return a.Name == b.Name }
	unchanged := func(a, b *route.CompiledRoute) bool { return sameName(a, b) && a.SamePlace(b) }
	for _, same := range []func(a, b *route.CompiledRoute) bool{unchanged, sameName, (*route.CompiledRoute).SamePlace} {
		for _, old := range c.before.set.Routes() {
			for _, now := range c.after.set.Routes() {
				if c.later[old] == nil && c.earlier[now] == nil && same(old, now) {
					c.later[old], c.earlier[now] = now, old
				}
			}
		}
	}
}

// addMoves marks the areas of new and moved routes, and adds one for each moved route that compares it with itself.
func (c *comparison) addMoves(list []*area) []*area {
	for _, a := range list {
		now := a.routes[len(a.routes)-1]
		if c.before == nil || now == nil {
			continue
		}
		old, home := c.earlier[now], c.after.home[now]
		from := c.before.home[old]
		moved := from != nil && !old.SamePlace(now) && !from.Within(home.Area) // a route that only grows is news for its new paths
		a.isNew, a.arrival = old == nil && a == home, moved && a.routes[oldVersion] != old
		a.fell = a.routes[oldVersion] != nil && a.routes[oldVersion] != old && !a.isNew
		if a.arrival && a == home {
			methods := distinct.Append(slices.Clone(a.methods), from.methods...)
			list = append(list, &area{Area: a.Area, index: len(list), routes: []*route.CompiledRoute{old, now}, methods: methods, proxied: a.proxied, origin: from.Area})
		}
	}
	return list
}

// otherMethod stands for the methods that no setting names.
const otherMethod = "UNNAMED"

// undescribed reports whether the area is the checks that describe no request.
func (a *area) undescribed() bool { return a.Path == "" }

// areas returns the areas in the order of the rows.
func (c *comparison) areas(ctx context.Context) (list []*area, complete bool) {
	var routes []*route.CompiledRoute
	for _, v := range c.versions {
		routes = append(routes, v.set.Routes()...)
	}
	// Without routes, only checks show the limits. A table shows the basic limits there, once.
	if routes == nil || c.before == nil {
		check := &route.Area{SampleHost: "localhost", SamplePath: edge.CheckPath}
		list = append(list, &area{Area: check, routes: make([]*route.CompiledRoute, len(c.versions)), methods: []string{otherMethod}, proxied: true})
	}
	hasGateway := slices.ContainsFunc(routes, func(r *route.CompiledRoute) bool { return r.Upstreams != nil })
	found, complete := route.Areas(ctx, routes)
	for _, from := range found {
		if ctx.Err() != nil {
			return list, false
		}
		a := &area{Area: from, index: len(list), methods: []string{http.MethodGet, http.MethodPost}}
		var written []route.Route
		for _, v := range c.versions {
			r := v.covering(from)
			a.routes = append(a.routes, r)
			if r != nil {
				v.home[r] = cmp.Or(v.home[r], a) // an area comes before those within it
				written, a.proxied = append(written, v.Routes[r.Index]), a.proxied || r.Upstreams != nil
				written[len(written)-1].Name, written[len(written)-1].Parent = "", "" // the order of the samples decides how rows merge
			}
			a.addMethods(v, r)
		}
		if written == nil {
			a.proxied = hasGateway && !c.after.HTTP.RoutesDefaultAllow
		}
		a.methods = append(a.methods, otherMethod)
		a.changed = len(written) == 1 || (len(written) == 2 && !reflect.DeepEqual(written[0], written[1]))
		list = append(list, a)
	}
	return c.addMoves(list), complete
}

// covering returns the route of an area, or nil.
func (v *version) covering(a *route.Area) *route.CompiledRoute {
	host, path := []byte(a.SampleHost), []byte(a.SamplePath)
	for _, r := range v.set.Routes() {
		if r.Includes(host, path) {
			return r
		}
	}
	return nil
}

// addMethods adds the methods that the rules of r, which may be nil, and the policies name.
func (a *area) addMethods(v *version, r *route.CompiledRoute) {
	add := func(methods []string, _ *route.Rule) {
		for _, method := range methods {
			if method != "*" {
				a.methods = distinct.Append(a.methods, method)
			}
		}
	}
	if r != nil {
		r.EachRule(add)
	}
	for _, p := range v.Limits.Policies {
		add(p.Methods, nil)
	}
	slices.Sort(a.methods[2:])
}

// changedFirst returns the areas in the order in which they are sampled, in case the time runs out.
func changedFirst(areas []*area) []*area {
	changed := slices.DeleteFunc(slices.Clone(areas), func(a *area) bool { return !a.changed })
	return append(changed, slices.DeleteFunc(slices.Clone(areas), func(a *area) bool { return a.changed })...)
}
