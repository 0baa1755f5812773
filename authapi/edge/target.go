package edge

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/raftfsm/state"
)

// healthPath is the path of the detailed health report.
const healthPath = "/api/v1/health"

// target finds what a request is for: an endpoint of the API, a configured route, or neither. told is the host that an upstream
// gets in X-Forwarded-Host.
func (e *Edge) target(a arrival, told []byte, params *[maxParams][]byte) (end *endpoint, n route.Requirement) {
	set, ctx := a.routing.live, a.http
	uri := ctx.Request.URI()
	path := uri.PathOriginal()
	plain := web.PlainEscapes(path)
	canonical := web.CanonicalPath(plain)
	if canonical {
		if end = e.endpoint(&e.routes, uri.Host(), plain, params); end != nil {
			return e.claimant(end, plain, params), n
		}
	} else if end = e.textEndpoint(uri.Host(), plain, params); end != nil {
		return end, n
	}
	if e.cfg.Console.isHost(uri.Host()) {
		if string(plain) == "/" {
			plain = []byte(console.Path)
		}
		return e.yielding.Find(plain, params), n
	}
	if canonical {
		if end = e.reservedEndpoint(uri.Host(), plain, params); end != nil {
			return end, n
		}
	}
	n = set.Match(&route.Request{
		Method: ctx.Method(), Host: uri.Host(), Path: path, Query: uri.QueryString(), Told: told, Client: a.header, Own: e,
		Names: route.SentNames, HasBody: announcesBody(&ctx.Request.Header), NoPreflights: e.cfg.HTTP.NoPreflights,
	})
	if r := n.Route; r != nil && r.Upstreams != nil {
		tooBroad := e.belowOwnPrefix(uri.Host(), plain) && route.OwnPrefix(r.Path) == ""
		if tooBroad || keepsMetadata(set, r, uri.Host(), plain) {
			n = route.Requirement{}
		}
	}
	switch {
	case n.Bad != nil:
		n.Bad = web.NewProblem(http.StatusBadRequest, n.Bad.Code, n.Bad.Detail)
		if n.Bad.Code == "no_route" {
			n.Bad.Code = "malformed_request"
		}
	case n.Route == nil && !canonical:
		n.Bad = web.NewProblem(http.StatusBadRequest, "invalid_path", "the path is not in canonical form")
	case n.Route == nil && string(plain) == healthPath:
		end = e.routes.Find(plain, params)
	case canonical && (n.Route == nil || n.Route.Upstreams == nil):
		end = e.endpoint(&e.yielding, uri.Host(), plain, params)
	}
	return end, n
}

// announcesBody reports whether a body follows these headers.
func announcesBody(h *fasthttp.RequestHeader) bool {
	length := h.ContentLength() // -1 for a body in chunks
	return length > 0 || length == -1
}

// match returns a destination that has only the results of target, on which [Edge.classify] builds.
func (e *Edge) match(a arrival, told []byte) (to destination) {
	to.end, to.need = e.target(a, told, &to.params)
	return to
}

// belowOwnPrefix reports whether a path is Sluice's on this host, even if it has no endpoint.
func (e *Edge) belowOwnPrefix(host, path []byte) bool {
	return route.OwnPrefix(path) != "" && e.apiHost(host)
}

// reservedEndpoint finds an endpoint with Yields that goes before the routes on this host, nil for none.
func (e *Edge) reservedEndpoint(host, path []byte, params *[maxParams][]byte) *endpoint {
	if end := e.yielding.Find(path, params); end != nil && (e.listedHost(host) || e.belowOwnPrefix(host, path)) {
		return end
	}
	return nil
}

// textEndpoint finds an endpoint with EndsInText for a path whose last segment is not canonical, nil for none.
func (e *Edge) textEndpoint(host, path []byte, params *[maxParams][]byte) *endpoint {
	end := e.endpoint(&e.routes, host, path, params)
	if end == nil || !web.CanonicalPath(path[:bytes.LastIndexByte(path, '/')+1]) {
		return nil
	}
	if len(end.methods) == 0 || !end.methods[0].route.EndsInText {
		return nil
	}
	return end
}

// endpoint finds Sluice's own endpoint of a path on a host, nil for none.
func (e *Edge) endpoint(among *routeTree, host, path []byte, params *[maxParams][]byte) *endpoint {
	end := among.Find(path, params)
	if end == nil || e.apiHost(host) || everywhere(end) {
		return end
	}
	return nil
}

// apiHost reports whether the API is served on a host.
func (e *Edge) apiHost(host []byte) bool {
	return len(e.cfg.HTTP.APIHosts) == 0 || e.cfg.Console.isHost(host) || e.listedHost(host)
}

// listedHost reports whether a host is in api_hosts. No endpoint yields to a route there.
func (e *Edge) listedHost(host []byte) bool {
	return slices.ContainsFunc(e.cfg.HTTP.APIHosts, func(name string) bool { return web.EqualFold(route.HostOnly(host), name) })
}

// everywhere reports whether an endpoint is there on every host. Balancers ask for health by address, and proxies send a check
// with the host of the request that it is about.
func everywhere(e *endpoint) bool {
	if e.Any != nil {
		return e.Any.verify != 0
	}
	r := e.Pick([]byte(http.MethodGet))
	return r != nil && (r.Layer == LayerNone || r.AnyHost)
}

// ping returns the health check that responds to OPTIONS for a path, which is how some balancers ask: HAProxy's "option httpchk" sends
// OPTIONS / if nothing else is said, and means the whole server. It returns nil for other paths.
func (e *Edge) ping(path []byte) *Endpoint {
	if string(path) == "/" {
		path = []byte("/readyz")
	}
	var params [maxParams][]byte
	if end := e.routes.Find(path, &params); end != nil {
		if r := end.Pick([]byte(http.MethodGet)); r != nil && r.Layer == LayerNone {
			return r
		}
	}
	return nil
}

// Owns reports whether the API has an endpoint at this host and path that no route can hide.
func (e *Edge) Owns(host, path []byte) bool {
	var params [maxParams][]byte
	return e.endpoint(&e.routes, host, path, &params) != nil || e.reservedEndpoint(host, path, &params) != nil
}

// claimant returns end, unless it does not claim the name in the path and a yielding endpoint has that path.
func (e *Edge) claimant(end *endpoint, path []byte, params *[maxParams][]byte) *endpoint {
	r := end.Pick([]byte(http.MethodGet))
	if r == nil || r.Claims == nil || r.Claims(string(params[0])) {
		return end
	}
	var found [maxParams][]byte
	if other := e.yielding.Find(path, &found); other != nil {
		*params = found
		return other
	}
	return end
}

// hiddenCall returns the response to a call that is meant for Sluice, and that a gateway route covers.
func hiddenCall() *web.Problem {
	return web.NewProblem(http.StatusNotFound, state.CodeNotFound,
		"on this host, a gateway route gives this path to an application: call Sluice under a host name that is in the setting api_hosts")
}

// servesElsewhere reports whether the API has an endpoint at this path, but only on other hosts.
func (e *Edge) servesElsewhere(uri *fasthttp.URI) bool {
	if e.apiHost(uri.Host()) {
		return false
	}
	var params [maxParams][]byte
	path := uri.PathOriginal()
	return e.routes.Find(path, &params) != nil || e.yielding.Find(path, &params) != nil
}

// noCredentialOnThisHost returns a gateway route's 401 for a request that may be meant for Sluice, such as a login.
func noCredentialOnThisHost() *web.Problem {
	p := web.NoCredential()
	p.Detail += ". If the request is meant for Sluice and not for the application, use a host name that is in the setting api_hosts"
	return p
}
