// Package router finds the API's route for a method and a path, without allocating.
//
// Fill a [Tree] with [Tree.Add], then call [Tree.Find] and [Endpoint.Pick]. A tree that no longer changes is safe for concurrent use.
//
// A pattern is a path whose segments are literals or "{name}". A last segment "*" takes the rest of the path, which may be
// empty. Literals win over names, and the search never goes back. The method "ANY" stands for all, and a route for GET answers
// HEAD too.
//
// Paths are compared as they are given. Operators' routes, which must match every spelling that an application understands,
// are matched by package policy.
package router

// MaxParams is how many "{name}" segments a pattern may have.
const MaxParams = 4

// Tree holds routes of type R, one level for each segment of a path. The zero value is empty.
type Tree[R any] struct {
	plain   map[string]*Endpoint[R] // at the root: the patterns that have only literals, to find them in one step
	literal map[string]*Tree[R]
	param   *Tree[R]
	rest    *Endpoint[R] // "*"
	end     *Endpoint[R]
}

// Endpoint is what one pattern answers, by method.
type Endpoint[R any] struct {
	Any     *R // the route for all methods, if there is one
	methods []methodRoute[R]
	Allow   string // the Allow header of a 405
}

type methodRoute[R any] struct {
	method string
	route  *R
}

// Add adds a route. It panics on a table that contradicts itself, which any test would find.
func (n *Tree[R]) Add(method, pattern string, r *R) {
	root, rest, params := n, pattern, 0
	for rest != "" {
		rest = rest[1:] // the slash
		seg := rest
		for i := range len(rest) {
			if rest[i] == '/' {
				seg = rest[:i]
				break
			}
		}
		rest = rest[len(seg):]
		switch {
		case seg == "*":
			if n.rest == nil {
				n.rest = new(Endpoint[R])
			}
			n.rest.put(method, pattern, r)
			return
		case seg != "" && seg[0] == '{':
			if params++; params > MaxParams {
				panic("router: too many parameters in " + pattern)
			}
			if n.param == nil {
				n.param = &Tree[R]{}
			}
			n = n.param
		default:
			next := n.literal[seg]
			if next == nil {
				next = &Tree[R]{}
				if n.literal == nil {
					n.literal = map[string]*Tree[R]{}
				}
				n.literal[seg] = next
			}
			n = next
		}
	}
	if n.end == nil {
		n.end = new(Endpoint[R])
	}
	n.end.put(method, pattern, r)
	if params == 0 {
		if root.plain == nil {
			root.plain = map[string]*Endpoint[R]{}
		}
		root.plain[pattern] = n.end
	}
}

func (e *Endpoint[R]) put(method, pattern string, r *R) {
	if method == "ANY" {
		if e.Any != nil {
			panic("router: two routes for " + pattern)
		}
		e.Any = r
		return
	}
	for _, m := range e.methods {
		if m.method == method {
			panic("router: two routes for " + method + " " + pattern)
		}
	}
	e.methods = append(e.methods, methodRoute[R]{method, r})
	if e.Allow != "" {
		e.Allow += ", "
	}
	e.Allow += method
	if method == "GET" {
		e.Allow += ", HEAD"
	}
}

// Pick finds the route for a method, nil if the endpoint has none.
func (e *Endpoint[R]) Pick(method []byte) *R {
	for i := range e.methods {
		m := e.methods[i].method
		if string(method) == m || m == "GET" && string(method) == "HEAD" {
			return e.methods[i].route
		}
	}
	return e.Any
}

// Find looks path up. params receives the values of the named segments, as parts of path.
func (n *Tree[R]) Find(path []byte, params *[MaxParams][]byte) *Endpoint[R] {
	if end := n.plain[string(path)]; end != nil {
		return end
	}
	used := 0
	for len(path) > 0 {
		path = path[1:]
		end := len(path)
		for i, c := range path {
			if c == '/' {
				end = i
				break
			}
		}
		seg := path[:end]
		switch next := n.literal[string(seg)]; {
		case next != nil:
			n = next
		case n.param != nil && len(seg) > 0:
			params[used] = seg
			used++
			n = n.param
		default:
			return n.rest
		}
		path = path[end:]
	}
	if n.end == nil {
		return n.rest
	}
	return n.end
}
