package edge

// This file finds the API's route for a method and a path, without allocating.
//
// Fill a [routeTree] with [routeTree.Add], then call [routeTree.Find] and [endpoint.Pick]. A tree that no longer changes is safe for concurrent use.
//
// A pattern is a path whose segments are literals or "{name}". A last segment "*" takes the rest of the path, which may be
// empty. Literals win over names, and the search never goes back. The method "ANY" stands for all, and a route for GET serves
// HEAD too.
//
// Paths are compared as they are given. Operators' routes, which must match every spelling that an application understands,
// are matched by package route.

// maxParams is how many "{name}" segments a pattern may have.
const maxParams = 4

// routeTree holds routes, one level for each segment of a path. The zero value is empty.
type routeTree struct {
	plain   map[string]*endpoint // at the root: the patterns that have only literals, to find them in one step
	literal map[string]*routeTree
	param   *routeTree
	rest    *endpoint // "*"
	end     *endpoint
}

// endpoint is what one pattern serves, by method.
type endpoint struct {
	Any     *Endpoint // the route for all methods, if there is one
	methods []methodRoute
	Allow   string // the Allow header of a 405
}

type methodRoute struct {
	method string
	route  *Endpoint
}

// Add adds a route. It panics on a table that contradicts itself, which any test would find.
func (n *routeTree) Add(method, pattern string, r *Endpoint) {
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
				n.rest = new(endpoint)
			}
			n.rest.put(method, pattern, r)
			return
		case seg != "" && seg[0] == '{':
			if params++; params > maxParams {
				panic("router: too many parameters in " + pattern)
			}
			if n.param == nil {
				n.param = &routeTree{}
			}
			n = n.param
		default:
			next := n.literal[seg]
			if next == nil {
				next = &routeTree{}
				if n.literal == nil {
					n.literal = map[string]*routeTree{}
				}
				n.literal[seg] = next
			}
			n = next
		}
	}
	if n.end == nil {
		n.end = new(endpoint)
	}
	n.end.put(method, pattern, r)
	if params == 0 {
		if root.plain == nil {
			root.plain = map[string]*endpoint{}
		}
		root.plain[pattern] = n.end
	}
}

func (e *endpoint) put(method, pattern string, r *Endpoint) {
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
	e.methods = append(e.methods, methodRoute{method, r})
	if e.Allow != "" {
		e.Allow += ", "
	}
	e.Allow += method
	if method == "GET" {
		e.Allow += ", HEAD"
	}
}

// Pick finds the route for a method, nil if the endpoint has none.
func (e *endpoint) Pick(method []byte) *Endpoint {
	for i := range e.methods {
		m := e.methods[i].method
		if string(method) == m || m == "GET" && string(method) == "HEAD" {
			return e.methods[i].route
		}
	}
	return e.Any
}

// Find looks path up. params receives the values of the named segments, as parts of path.
func (n *routeTree) Find(path []byte, params *[maxParams][]byte) *endpoint {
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
