package edge

// Auth is who may call a route at all.
type Auth uint8

const (
	// AuthNone admits anyone. A valid credential decides whose limit is spent. An invalid one is ignored.
	AuthNone Auth = 0
	// AuthAny requires a JWT or a key that has the route's scope.
	AuthAny Auth = 1
	// AuthJWT requires a signed-in user.
	AuthJWT Auth = 2
	// AuthKey requires a key that has the route's scope.
	AuthKey Auth = 3
	// AuthRule requires what the rule of a configured route says. If a credential is sent, it must be valid.
	AuthRule Auth = 4
)

// Layer is which limit a route's requests spend from.
type Layer uint8

const (
	// layerCaller is the limit of the caller's address, key or user.
	layerCaller Layer = 0 //nolint:unused // rows leave it out
	// LayerDocuments is the limit for public documents. It counts by address and ignores credentials.
	LayerDocuments Layer = 1
	// LayerNone means no limit and no limit headers.
	LayerNone Layer = 2
	// LayerSignIn is for sign-ins. Without a valid credential, the address spends from the policy for sign-ins.
	LayerSignIn Layer = 3
	// LayerRenewal is like LayerSignIn, but counts by the refresh token's session. With an invalid token the request counts as
	// anonymous.
	LayerRenewal Layer = 4
)

// Route is one row of the API: what a method on a path does and needs.
//
// A pattern is a path whose segments are literals or "{name}"; a last segment "*" takes the rest of the path, which may
// be empty. Literals win over names. A route for GET answers HEAD too.
type Route struct {
	Method  string // "ANY" for all
	Pattern string
	Handle  Handler
	Auth    Auth
	Scope   string // what a key needs; "" for nothing. A JWT's role is looked at by the handler.
	Layer   Layer
	// Query are the names of the query parameters that the route takes. Others are refused, unless it is AnyQuery.
	Query []string
	// verify marks the forward-auth checks, whose cost and needs come from the request that they describe.
	verify dialect
	// OAuth marks an OAuth endpoint. Its problems also have OAuth's `error` member.
	OAuth bool
	// Lean marks a handler that does not use RequestID, ClientIP or Param. That saves their allocations.
	Lean bool
	// Foreign also admits tokens of other issuers that have Scope. Their Principal has no ids.
	Foreign bool
	// stats count the route's requests; nil: they are counted elsewhere.
	stats *routeStats
}

// maxParams is how many "{name}" segments a pattern may have: len(Call.params).
const maxParams = 4

// node is one segment of the tree that paths are looked up in. Building it is the only write.
type node struct {
	literal map[string]*node
	param   *node
	rest    *endpoint // "*"
	end     *endpoint
}

// endpoint is what one pattern answers, by method.
type endpoint struct {
	any     *Route
	methods []methodRoute
	allow   string // the Allow header of a 405
}

type methodRoute struct {
	method string
	route  *Route
}

// buildRouter makes the tree. It panics on a table that contradicts itself, which a test would find.
func buildRouter(routes []Route) *node {
	root := &node{}
	for i := range routes {
		root.add(&routes[i])
	}
	return root
}

func (n *node) add(r *Route) {
	rest, params := r.Pattern, 0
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
			n.rest.put(r)
			return
		case seg != "" && seg[0] == '{':
			if params++; params > maxParams {
				panic("authapi: too many parameters in " + r.Pattern)
			}
			if n.param == nil {
				n.param = &node{}
			}
			n = n.param
		default:
			next := n.literal[seg]
			if next == nil {
				next = &node{}
				if n.literal == nil {
					n.literal = map[string]*node{}
				}
				n.literal[seg] = next
			}
			n = next
		}
	}
	if n.end == nil {
		n.end = new(endpoint)
	}
	n.end.put(r)
}

func (e *endpoint) put(r *Route) {
	if r.Method == "ANY" {
		if e.any != nil {
			panic("authapi: two routes for " + r.Pattern)
		}
		e.any = r
		return
	}
	for _, m := range e.methods {
		if m.method == r.Method {
			panic("authapi: two routes for " + r.Method + " " + r.Pattern)
		}
	}
	e.methods = append(e.methods, methodRoute{r.Method, r})
	if e.allow != "" {
		e.allow += ", "
	}
	e.allow += r.Method
	if r.Method == "GET" {
		e.allow += ", HEAD"
	}
}

// pick finds the route for a method, nil if the endpoint has none.
func (e *endpoint) pick(method []byte) *Route {
	for i := range e.methods {
		m := e.methods[i].method
		if string(method) == m || m == "GET" && string(method) == "HEAD" {
			return e.methods[i].route
		}
	}
	return e.any
}

// find looks path up. params receives the values of the named segments, as parts of path.
func (n *node) find(path []byte, params *[maxParams][]byte) *endpoint {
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
