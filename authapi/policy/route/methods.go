package route

import (
	"net/http"
	"slices"
)

// Methods are the methods that an application may take a request for. The zero value means that the method is not known.
type Methods struct {
	Sent      []byte // the request's own bytes
	overrides []string
}

// Among reports whether the request may have one of these methods. GET includes HEAD, and "*" or an empty list includes all.
func (m *Methods) Among(names []string) bool {
	has := func(name string) bool { return string(m.Sent) == name || slices.Contains(m.overrides, name) }
	return len(names) == 0 || len(m.Sent) == 0 || slices.ContainsFunc(names, func(name string) bool {
		return name == "*" || has(name) || name == http.MethodGet && has(http.MethodHead)
	})
}

// Named returns the route with this name, or nil.
func (m *Matcher) Named(name []byte) *CompiledRoute { return m.named[string(name)] }

// Requirement returns what a request to r with this method has to meet. The method may be empty if all rules need the same.
// Requirement.Rule is nil if no rule applies.
func (r *CompiledRoute) Requirement(method []byte) Requirement {
	n := Requirement{Route: r, Counted: r, Methods: Methods{Sent: method}, NoBasicLimit: r.NoBasicLimit, Access: r.access}
	if len(method) > 0 {
		n.Rule = r.rule(method)
		return n
	}
	for i := range r.rules {
		if !r.rules[i].same(&r.rules[0]) {
			return n
		}
	}
	n.Rule = &r.rules[0]
	return n
}

// same reports whether two rules differ only in their methods.
func (r *Rule) same(other *Rule) bool {
	return r.Text == other.Text && r.Anonymous == other.Anonymous && r.Cost == other.Cost && slices.Equal(r.plans, other.plans) &&
		slices.Equal(r.environments, other.environments) && slices.EqualFunc(r.Require, other.Require, Require.same)
}

// Overlaps reports whether the rule names one of these methods; see [Methods.Among].
func (r *RouteRule) Overlaps(names []string) bool {
	return slices.ContainsFunc(r.Methods, func(method string) bool { return (&Methods{Sent: []byte(method)}).Among(names) })
}
