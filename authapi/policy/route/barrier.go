package route

import (
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// Barrier keeps out the requests that a finding in stored settings would let in. New settings with such a finding are refused, but a
// node must run what it has stored. A request that a barrier concerns has to meet it in addition to its own rule.
type Barrier struct {
	// Slot is that of the route, or 0 for requests without a route.
	Slot  int
	Paths *Paths // nil: all paths of the route
	// Methods are written as in a rule. Except are those that they do not include in spite of "*" or GET.
	Methods, Except []string

	// If Issuer is set, the barrier concerns only that issuer's tokens. If Own is set, it concerns only Sluice's own keys and users.
	Issuer string
	Own    bool
	// If Callers is set, the barrier concerns only those.
	Callers []Caller

	Rule     *Rule     // nil: no request passes
	Networks *Networks // nil: all

	// Finding ends the refusal's detail. It names the cure.
	Finding string
	Setting web.Setting
}

// Caller is a kind of caller that rules and policies can tell from others.
type Caller struct {
	Layer, Environment string
	Plan               string // "" for none
	Owned              bool
}

// Covers reports whether the barrier stands in the way of a request to its route. path is nil if it is not known.
func (b *Barrier) Covers(path []byte, methods *Methods) bool {
	byMethod := len(methods.Sent) == 0 || b.hasMethod(string(methods.Sent)) || slices.ContainsFunc(methods.overrides, b.hasMethod)
	return byMethod && (b.Paths == nil || path == nil || b.Paths.include(path))
}

func (b *Barrier) hasMethod(method string) bool {
	switch {
	case slices.Contains(b.Except, method):
		return false
	case slices.Contains(b.Methods, method):
		return true
	case method == http.MethodHead:
		return b.hasMethod(http.MethodGet)
	}
	return slices.Contains(b.Methods, "*")
}

// Barriers returns a barrier without conditions for each rule of the route, which covers the requests of that rule.
func (r *CompiledRoute) Barriers(yield func(Barrier, *Rule) bool) {
	var earlier []string
	for i := range r.rules {
		rule := &r.rules[i]
		b := Barrier{Slot: r.slot, Methods: rule.methods, Except: slices.Clip(earlier), Setting: rule.Setting}
		if rule.all {
			b.Methods = []string{"*"}
		}
		if !yield(b, rule) {
			return
		}
		earlier = append(earlier, rule.methods...)
	}
}

// Raise makes the request meet a barrier too.
func (n *Requirement) Raise(b *Barrier) {
	n.Access.Networks = n.Access.Networks.and(b.Networks)
	if n.Rule == nil || n.Rule == PreflightRule { // a preflight has no credential, and pays nothing
		return
	}
	rule := *n.Rule
	rule.Barriers = append(slices.Clip(rule.Barriers), b)
	if b.Rule != nil {
		rule.Cost = max(rule.Cost, b.Rule.Cost)
	}
	rule.Anonymous = rule.Anonymous && !b.RefusesVisitors()
	n.Rule = &rule
}

// RefusesVisitors reports whether the barrier keeps out requests without a credential.
func (b *Barrier) RefusesVisitors() bool {
	isVisitor := func(c Caller) bool { return c.Layer == VisitorsLayer }
	concerned := b.Issuer == "" && !b.Own && (b.Callers == nil || slices.ContainsFunc(b.Callers, isVisitor))
	return concerned && (b.Rule == nil || !b.Rule.Anonymous)
}

// VisitorsLayer is the layer of a [Caller] without a credential.
const VisitorsLayer = "anonymous"

// Paths are some of a route's paths. They are matched like routes, so that no spelling of a path gets past a barrier.
type Paths struct {
	matcher  Matcher
	included *CompiledRoute
}

// newPaths returns the paths of included that lie in none of excluded. It returns nil if those are all paths of r.
func newPaths(r *CompiledRoute, included shape, excluded []shape, fold bool) *Paths {
	if len(excluded) == 0 && r.shape.within(included, fold) {
		return nil
	}
	p := new(Paths)
	add := func(s shape) *CompiledRoute {
		text := s.text(func(s *segment) string { return "/" + s.text })
		c := &CompiledRoute{
			pattern: newPattern(&Route{PathPrefix: text, Template: strings.Contains(text, "/{name}"), Exact: s.exact}),
			shape:   s, caseSensitive: !fold, scriptAt: r.scriptAt,
		}
		p.matcher.routes, p.matcher.depth = append(p.matcher.routes, c), max(p.matcher.depth, c.depth)
		return c
	}
	for _, s := range excluded {
		add(s)
	}
	p.included = add(included)
	if !r.shape.within(included, fold) {
		add(r.shape) // the readings behind a stripped prefix need a route to begin with
	}
	slices.SortStableFunc(p.matcher.routes, inOrderOfTrying)
	return p
}

// include reports whether some reading of a path is among the paths.
func (p *Paths) include(path []byte) bool {
	at, understood := p.matcher.locate(&Request{Path: path, Open: true}, nil)
	return !understood || at.vague || at.route == p.included || slices.Contains(at.others, p.included)
}
