package edge

import (
	"net/http"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file finds out what a request is. Start with [Edge.classify]. target.go says which endpoint or route has a path.

// Kind is what a request is. It decides which stages the request passes. The zero value is for a request that was not classified.
type Kind uint8

// The kinds of requests.
const (
	KindBlocked     Kind = iota + 1 // an operator has blocked its address
	KindInvalid                     // it is refused before its credential is read
	KindUnrouted                    // neither an endpoint nor a gateway route has its path
	KindWrongMethod                 // its endpoint does not have its method
	KindProbe                       // a balancer's health probe
	KindPreflight                   // a CORS preflight that Sluice handles itself
	KindDocument                    // for a route of LayerDocuments
	KindReport                      // for a route of LayerReports
	KindGateway                     // for a configured route with upstreams
	KindCheck                       // a forward-auth check
	KindAPI                         // for any other endpoint
	KindConsole                     // the same, but from the console's own page, so that the console's cookies count
	KindOutside                     // for a gateway route whose allowed networks lack its address
	kindOnBehalf                    // a service describes it in a call of its own; see [Call.OnBehalf]
)

// destination is what a request is, and where it leads.
type destination struct {
	kind Kind
	// route is the endpoint's, or the row of a gateway route; nil for none. For kindOnBehalf, it is that of the service's call.
	route  *Endpoint
	end    *endpoint         // nil unless Sluice has an endpoint at the path
	params [maxParams][]byte // values of the pattern's {…}, in order

	problem   *web.Problem // for KindInvalid, KindOutside, KindUnrouted and KindWrongMethod
	misframed bool         // another server could see a different end of the request

	// need is what a request to a gateway route, or the one that a check describes, has to meet.
	need route.Requirement
	// target is the configured route that counts the request; nil for none.
	target *route.CompiledRoute
	places *route.Places // where the configured route has credentials
	pages  *web.CORS     // the gateway route's own CORS rules, if it has any
	open   bool          // a request without a credential may pass the configured route
}

// arrival is all that decides what a request is, apart from the node's configuration and the blocks.
type arrival struct {
	http    *fasthttp.RequestCtx
	header  *header.Request
	client  *conn.Client
	routing *routing
	now     time.Time
}

func (c *Call) arrival() arrival { return arrival{c.HTTP, c.Header, &c.Client, c.routing, c.Now} }

// KindOf returns what a request that came straight from its client is under the settings in force. pattern names its route, and is ""
// if it has none.
func (e *Edge) KindOf(ctx *fasthttp.RequestCtx) (kind Kind, pattern string) {
	c := e.beginCall(ctx)
	defer c.release()
	c.Client = e.cfg.Acceptor.Direct(ctx)
	c.to = e.classify(c.arrival())
	return c.to.kind, c.Pattern()
}

// classify finds out what a request is. It reads neither the credential nor the body, and changes nothing.
func (e *Edge) classify(a arrival) (to destination) {
	e.locate(a, &to)
	gateway := to.gatewayRoute()
	var outside *web.Problem
	if gateway != nil && to.need.Access.Networks != nil {
		outside = e.checkSender(to.need.Access.Networks, a, false)
	}
	switch {
	// A block comes first, so that a blocked client learns nothing else. A probe passes, or a block could take a node out of its balancer.
	case !to.isProbe() && e.blocked(a.client.Addr, a.now):
		to.kind = KindBlocked
		if r := to.need.Route; r != nil && r.Upstreams != nil {
			to.enterGateway(a.routing)
		}
	// A request that can be read in two ways must not select a route, because the application may read it the other way.
	case to.problem != nil:
		to.kind = KindInvalid
	case outside != nil:
		to.kind, to.problem = KindOutside, outside
		to.enterGateway(a.routing)
	// A preflight comes before the routes, whose rules would refuse it: it has no credential.
	case e.respondsToPreflight(a, to.end, gateway):
		to.kind = KindPreflight
		if gateway != nil {
			to.target, to.pages = to.need.Counted, gateway.CORS
		}
	// Sluice's own clients mark their calls. Such a call may carry secrets, and must not reach an application.
	case gateway != nil && a.header.Has(header.XSluiceCall):
		to.kind, to.pages = KindInvalid, gateway.CORS
		to.problem = hiddenCall().CausedBy(web.NewSetting("api_hosts", e.cfg.HTTP.APIHosts))
	case gateway != nil:
		to.kind = KindGateway
		to.enterGateway(a.routing)
	case to.route != nil:
		to.kind, to.problem = e.kindOfRoute(a, to.route)
	case to.end != nil:
		to.kind, to.problem = KindWrongMethod, web.MethodNotAllowed(to.end.Allow)
	default:
		to.kind, to.problem = KindUnrouted, web.NotFound()
	}
	return to
}

// locate finds the endpoint or the configured route of a request, or the problem that it has.
func (e *Edge) locate(a arrival, to *destination) {
	request := &a.http.Request
	if why := a.header.Misreadable(request); why != "" {
		to.problem, to.misframed = web.NewProblem(http.StatusBadRequest, "malformed_request", why), true
		return
	}
	path := request.URI().PathOriginal()
	if rest, envoy := envoyRest(path); envoy { // the rest of the path belongs to the original request, and is checked with it
		to.end = e.routes.Find(path[:len(path)-len(rest)], &to.params)
	} else {
		to.end, to.need = e.target(a, e.cfg.Acceptor.ForwardedHost(a.http, a.header, a.client), &to.params)
		to.problem = to.need.Bad
	}
	if to.end != nil {
		to.route = to.end.Pick(a.http.Method())
	}
	if to.route != nil || !a.http.IsOptions() || to.gatewayRoute() != nil {
		return
	}
	// Some balancers probe with OPTIONS and without a host. That is a problem only for routes of one host, which do not apply then.
	if to.problem == nil || len(request.Header.Host()) == 0 {
		to.route = e.ping(path)
		if to.route != nil {
			to.problem = nil
		}
	}
}

// kindOfRoute returns the kind of a request for one of Sluice's own routes, and its problem if that is KindInvalid.
func (e *Edge) kindOfRoute(a arrival, r *Endpoint) (Kind, *web.Problem) {
	switch {
	case r.Layer == LayerNone:
		return KindProbe, nil
	case r.Layer == LayerDocuments:
		return KindDocument, nil
	case r.Layer == LayerReports:
		return KindReport, nil
	case r.verify != 0:
		return KindCheck, nil
	case r.Lean || !claimsConsole(a.header):
		return KindAPI, nil
	}
	// The claim is checked before the credential is read, because it makes the console's cookies count.
	if bad := e.vetConsole(a); bad != nil {
		return KindInvalid, bad
	}
	return KindConsole, nil
}

// gatewayRoute returns the route with upstreams that covers the request, or nil.
func (to *destination) gatewayRoute() *route.CompiledRoute {
	if r := to.need.Route; to.end == nil && to.need.Bad == nil && r != nil && r.Upstreams != nil {
		return r
	}
	return nil
}

// enterGateway makes the request count for its route with upstreams, and gives its response the route's CORS headers.
func (to *destination) enterGateway(in *routing) {
	r := to.need.Route
	to.route, to.target, to.places, to.pages = in.gateways[r].row, to.need.Counted, r.Places, r.CORS
	to.open = to.need.Rule != nil && to.need.Rule.Anonymous
}

// enterDescribed makes a check count for the route of the request that it describes. n is what that request needs.
func (to *destination) enterDescribed(n route.Requirement) {
	to.need, to.target, to.open = n, n.Counted, n.Rule != nil && n.Rule.Anonymous
	if n.Route != nil {
		to.places = n.Route.Places
	}
}

// cost returns what the rule of the configured route takes for the request.
func (to *destination) cost() int64 {
	if to.need.Rule == nil {
		return 1
	}
	return to.need.Rule.Cost
}

// maxBody returns how many bytes the request's body may have.
func (to *destination) maxBody() int64 {
	if r := to.need.Route; r != nil && r.Upstreams != nil {
		return r.Settings.MaxBodyBytes
	}
	return web.MaxBody
}

// inLayer reports whether the request has a route of this layer.
func (to *destination) inLayer(l Layer) bool { return to.route != nil && to.route.Layer == l }

// isProbe reports whether the request is for a health probe's route.
func (to *destination) isProbe() bool { return to.inLayer(LayerNone) }

// isCheck reports whether the request is for the route of a forward-auth check.
func (to *destination) isCheck() bool { return to.route != nil && to.route.verify != 0 }

// beginsSession reports whether the request is a registration, or a step of a sign-in.
func (to *destination) beginsSession() bool {
	return to.inLayer(LayerRegistration) || to.inLayer(LayerSignIn)
}

// needsNoCredential reports whether the request is for a route with [AuthNone].
func (to *destination) needsNoCredential() bool { return to.route != nil && to.route.Auth == AuthNone }

// forApplication reports whether the request is for an application, and not for Sluice's own API.
func (to *destination) forApplication() bool {
	return to.kind == kindOnBehalf || (to.route != nil && to.route.Auth == AuthRule)
}

// consoleReads reports whether the request spends from the limit for the console's reads. No check and no configured route does,
// so that limit admits nothing that an application sells.
func (to *destination) consoleReads() bool {
	if to.kind != KindConsole || to.route.Auth == AuthNone {
		return false
	}
	return to.route.Method == http.MethodGet || to.route.ConsoleRead
}
