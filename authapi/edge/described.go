package edge

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/authapi/web/identity"
)

// Description is a request that a proxy asks about over another protocol, such as Envoy's gRPC check.
type Description struct {
	Method, Host string
	Path         string // as sent, with its query
	Scheme       string // "http" or "https"; "" if unknown
	// Site is the site that the proxy serves, as in the header X-Forwarded-Site. It is "" if the proxy does not say.
	Site string
	// Source is the proxy's peer, or the zero address if that is unknown. If Source is a trusted proxy, the headers name the
	// client.
	Source netip.Addr
	// Headers are pairs of name and value, in the order of the request. Those that the check does not read may be left out;
	// see [Edge.ReadsHeader].
	Headers   []web.HeaderPair
	RequestID string // "": a new one
	// HasBody is true if the request is known to have a body. It is then not taken for a CORS preflight.
	HasBody bool
	// Done is closed if the proxy gives up. A check that has waited until then spends nothing. It may be nil.
	Done <-chan struct{}

	// Scopes, DenyAnonymous and Cost are the operator's additions to the route's rules. They can only tighten the rules.
	Scopes        []string
	DenyAnonymous bool
	Cost          int64
}

// Answer is the result of checking a Description, as an HTTP response.
type Answer struct {
	Status  int // as the forward-auth check over HTTP: 200, or 400, 401, 403, 429, 503
	Headers []web.HeaderPair
	Body    []byte

	places *route.Places // of the request's route
	scheme bool          // the request's Authorization must be removed; see [Call.WithholdsAuthorization]
}

// WithheldParameters returns the query parameters that the proxy must remove from the request that a admits.
// It names those that the request has, as that spells them: Envoy does not decode names, and reorders a query from which it is to remove any.
func (a *Answer) WithheldParameters(target string) []string {
	_, query, _ := strings.Cut(target, "?")
	return a.places.ParametersIn([]byte(query))
}

// Withheld reports whether the proxy must remove a header from the request that a admits. Such a header holds a credential, or
// says what only this node may say. The headers that the proxy itself maintains stay. Safe for concurrent use.
func (e *Edge) Withheld(a *Answer, name string) bool {
	key := []byte(name)
	if (a.scheme && web.EqualFold(key, "authorization")) || a.places.Names(key) {
		return true
	}
	reserved := e.Claims(key) && (identity.Respelled(name) || (!identity.SetByProxies(key) && !a.places.Leaves(key)))
	if reserved {
		e.NoteRemovedFromRequest(key)
	}
	return reserved
}

// describedHeaders are those that the check reads, in lower case, besides those that override the method.
var describedHeaders = map[string]bool{
	"authorization": true, "x-api-key": true, "x-forwarded-for": true, "forwarded": true, "origin": true, "access-control-request-method": true,
	"sec-websocket-protocol": true, "sec-websocket-key": true, "upgrade": true, "cookie": true, "x-csrf-token": true,
}

// DescribedHeader reports whether the check reads a header at every route, whose name is in lower case.
func DescribedHeader(name string) bool {
	return describedHeaders[name] || header.OverridesMethod([]byte(name))
}

// ReadsHeader is DescribedHeader together with the headers in which some route has credentials, and those that a policy counts by.
// Safe for concurrent use.
func (e *Edge) ReadsHeader(name string) bool {
	r := e.routing.Load()
	return DescribedHeader(name) || r.credentialHeaders[name] || r.live.CountsByHeader(name)
}

// IdentityHeaderNames returns the names of the identity headers that a successful check sets.
func (e *Edge) IdentityHeaderNames() []string {
	names := slices.Clone(e.identity.All)
	for _, name := range e.cfg.Credentials.Issuers().Headers() {
		names = distinct.Append(names, name.Text)
	}
	return names
}

// describedRoute is the row of checks that do not come over HTTP.
var describedRoute = &Endpoint{Method: "ANY", Pattern: "check of a described request", Handle: handleVerify, Layer: LayerAll, Auth: AuthRule, verify: dialectDescribed}

// CheckDescribed runs the forward-auth check for d, with the same code as the HTTP endpoints. The caller is trusted. Safe for
// concurrent use.
func (e *Edge) CheckDescribed(d *Description) Answer {
	var ctx fasthttp.RequestCtx
	var peer net.Addr
	if d.Source.IsValid() {
		peer = net.TCPAddrFromAddrPort(netip.AddrPortFrom(d.Source, 0))
	}
	ctx.Init(&fasthttp.Request{}, peer, httpLogger{e.cfg.Logger})
	ctx.Response.Header.SetNoDefaultContentType(true)
	h := &ctx.Request.Header
	h.SetMethod(http.MethodGet)
	h.SetHost(d.Host)
	for _, pair := range d.Headers {
		h.Add(pair.Name, pair.Value)
	}
	args := ctx.QueryArgs() // of the check; the described request's own are in d.Path
	for _, scope := range d.Scopes {
		args.Add("scope", scope)
	}
	if d.DenyAnonymous {
		args.Set("anonymous", "deny")
	}
	if d.Cost > 1 {
		args.Set("cost", strconv.FormatInt(d.Cost, 10))
	}
	places, scheme := e.handleDescribed(&ctx, d)
	a := Answer{Status: ctx.Response.StatusCode(), Body: append([]byte(nil), ctx.Response.Body()...), places: places, scheme: scheme}
	for name, value := range ctx.Response.Header.All() {
		if string(name) != fasthttp.HeaderContentLength {
			a.Headers = append(a.Headers, web.HeaderPair{Name: string(name), Value: string(value)})
		}
	}
	return a
}

// handleDescribed is handle for a described request. Its results are for the fields of Answer with their names.
func (e *Edge) handleDescribed(ctx *fasthttp.RequestCtx, d *Description) (places *route.Places, scheme bool) {
	c := e.beginCall(ctx)
	defer c.finish()
	c.id.generate()
	c.id.takeFromProxy([]byte(d.RequestID))
	c.Client = e.cfg.Acceptor.Client(ctx, c.Header)
	c.described.asked = d
	err := c.awaitStart(KindCheck)
	if err == nil {
		err = c.judge((*Edge).verifyDescribed)
	}
	if err != nil {
		c.fail(err)
	}
	return c.to.places, slices.ContainsFunc(c.Header.Values(header.Authorization), c.WithholdsAuthorization)
}

func (e *Edge) verifyDescribed(c *Call) error {
	c.to.kind, c.to.route = KindCheck, describedRoute
	if e.blocked(c.Client.Addr, c.Now) {
		return c.refuseAddress(errBlocked())
	}
	if !web.PlainHost([]byte(c.described.asked.Host)) {
		return c.rejectUnread(web.NewProblem(http.StatusBadRequest, "malformed_request", "the host is not a name or an address"))
	}
	return e.verify(c)
}
