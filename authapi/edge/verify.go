package edge

import (
	"bytes"
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/route"
	"sluice/authapi/web"
)

// dialect says where a forward-auth check finds the description of its request. Each dialect has a separate endpoint, so that a
// client cannot choose it.
type dialect uint8

const (
	dialectForwarded dialect = 1 // X-Forwarded-Method, -Uri, -Host
	dialectNginx     dialect = 2 // X-Original-Method, X-Original-URL
	dialectEnvoy     dialect = 3 // the check's own method, host and path
	dialectDescribed dialect = 4 // Call.asked, which came over another protocol
)

const (
	verifyPath      = "/api/v1/auth/verify"
	verifyNginxPath = verifyPath + "/nginx"
	verifyEnvoyPath = verifyPath + "/envoy"
)

// VerifyRoutes returns the routes of the forward-auth check.
func VerifyRoutes() []Route {
	return []Route{
		{Method: "ANY", Pattern: verifyPath, Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectForwarded},
		{Method: "ANY", Pattern: verifyNginxPath, Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectNginx},
		{Method: "ANY", Pattern: verifyEnvoyPath + "/*", Handle: handleVerify, Layer: LayerAll, Query: AnyQuery, Auth: AuthRule, verify: dialectEnvoy},
	}
}

// envoyRest returns the described path of a check in Envoy's dialect. ok is false if path is not such a check.
func envoyRest(path []byte) (rest []byte, ok bool) {
	n := len(verifyEnvoyPath)
	if len(path) < n || string(path[:n]) != verifyEnvoyPath || len(path) > n && path[n] != '/' {
		return nil, false
	}
	return path[n:], true
}

// described is what a proxy says of the request that it asks about. Its bytes are the check's own.
type described struct {
	given             bool
	twice             string // a header that occurs more than once, "" for none
	method, host, uri []byte
	scheme            []byte // empty if the dialect has no place for it
	names             *route.RequestNames
}

var (
	forwardedNames = &route.RequestNames{Method: "X-Forwarded-Method", Host: "X-Forwarded-Host", Path: "X-Forwarded-Uri"}
	nginxNames     = &route.RequestNames{Method: "X-Original-Method", Host: "X-Original-URL", Path: "X-Original-URL"}
)

// describe reads the description in the route's dialect. Only trusted proxies can give one.
func (c *Call) describe() (d described) {
	d.names = route.SentNames
	if c.route.verify == dialectDescribed {
		d.given, d.method, d.host, d.uri = true, []byte(c.asked.Method), []byte(c.asked.Host), []byte(c.asked.Path)
		d.scheme = []byte(c.asked.Scheme)
		return d
	}
	if !c.Client.Trusted {
		return d
	}
	h := &c.HTTP.Request.Header
	switch c.route.verify {
	case dialectForwarded:
		d.names = forwardedNames
		d.method = d.one(h, d.names.Method)
		d.uri = d.one(h, d.names.Path)
		d.given = d.given || len(d.method) > 0 || len(d.uri) > 0
		if d.given {
			d.host = d.one(h, d.names.Host)
		}
	case dialectNginx:
		d.names = nginxNames
		d.method = d.one(h, d.names.Method)
		d.uri = d.one(h, "X-Original-Url")
		d.given = d.given || len(d.method) > 0 || len(d.uri) > 0
		if i := bytes.Index(d.uri, []byte("://")); i > 0 && d.uri[0] != '/' {
			d.scheme, d.host = d.uri[:i], d.uri[i+3:]
			d.uri = nil
			if j := bytes.IndexByte(d.host, '/'); j >= 0 {
				d.host, d.uri = d.host[:j], d.host[j:]
			}
		}
	case dialectEnvoy:
		d.given = true
		d.method, d.host = c.HTTP.Method(), h.Host()
		d.uri, _ = envoyRest(c.HTTP.Request.URI().PathOriginal())
		if len(d.uri) == 0 {
			d.uri = rootPath
		}
	}
	return d
}

// one returns the only line of a header. With several lines, the proxy's cannot be told from the client's.
func (d *described) one(h *fasthttp.RequestHeader, name string) []byte {
	switch lines := h.PeekAll(name); len(lines) {
	case 0:
		return nil
	case 1:
		return lines[0]
	}
	d.twice, d.given = name, true
	return nil
}

// needOf finds what the described request needs.
func (e *Edge) needOf(c *Call, d *described) route.Requirement {
	switch {
	case d.twice != "":
		return route.Requirement{Bad: route.Unclear("no_route", d.twice+" occurs more than once")}
	case len(d.uri) == 0:
		return route.Requirement{Bad: route.Unclear("no_route", d.names.Path+" names no path")}
	}
	q := route.Request{
		Method: d.method, Host: d.host, Path: d.uri, Client: &c.HTTP.Request.Header, Open: e.cfg.HTTP.RoutesDefaultAllow, Names: d.names,
	}
	if i := bytes.IndexByte(d.uri, '?'); i >= 0 {
		q.Path, q.Query = d.uri[:i], d.uri[i+1:]
	}
	if c.route.verify == dialectEnvoy {
		q.Query = c.HTTP.Request.URI().QueryString()
	}
	n := c.Settings.Match(&q)
	if n.Bad == nil && n.Rule == nil {
		n.Bad = errNoRoute()
	}
	return n
}

func errNoRoute() *web.Problem { return route.Unclear("no_route", "no route covers this request") }

// verify runs a forward-auth check.
func (e *Edge) verify(c *Call) error {
	d := c.describe()
	var n route.Requirement
	if d.given {
		n = e.needOf(c, &d)
		c.target = n.Counted
		if n.Route != nil {
			c.left = n.Route.Left
		}
	}
	c.need = n
	if n.Rule == route.PreflightRule {
		if err := c.takeDocument(); err != nil {
			return err
		}
		return c.route.Handle(c)
	}
	cost := int64(1)
	if n.Rule != nil {
		cost, c.open = n.Rule.Cost, n.Rule.Anonymous
	}
	// The operator can tighten the rules in the check's query. Envoy sends the client's query, so that one is ignored.
	var args *fasthttp.Args
	if c.route.verify != dialectEnvoy {
		args = c.HTTP.QueryArgs()
		if asked, err := fasthttp.ParseUint(args.Peek("cost")); err == nil && int64(asked) > cost {
			cost = min(int64(asked), policy.MaxCost)
		}
	}
	refuseAnonymous := args != nil && (string(args.Peek("anonymous")) == "deny" || args.Has("scope"))
	c.open = c.open && !refuseAnonymous
	if err := e.auth.authenticate(c, cost); err != nil {
		return err
	}
	if n.Bad != nil {
		return n.Bad
	}
	if err := guardRoute(c, d.host); err != nil {
		return err
	}
	if refuseAnonymous && c.Principal.Method == credential.MethodAnonymous {
		return web.NoCredential()
	}
	if n.Rule != nil {
		if err := c.permitRule(n.Rule); err != nil {
			return err
		}
	}
	if args != nil && args.Has("scope") {
		for key, scope := range args.All() {
			if string(key) == "scope" && (len(scope) == 0 || !c.has(string(scope))) {
				return problemScope(scope)
			}
		}
	}
	return c.route.Handle(c)
}

// problemScope is web.MissingScope for a scope from a query. It names the scope only if that is safe in a header.
func problemScope(scope []byte) *web.Problem {
	if s := string(scope); web.ScopeToken(s) {
		return web.MissingScope(s)
	}
	return web.MissingScope("*")
}

// writeErrorCode repeats the code of a check's refusal in a header: nginx's auth_request drops the body.
func (c *Call) writeErrorCode(code string) {
	if c.route != nil && c.route.verify != 0 {
		c.scratch = append(c.scratch[:0], code...)
		c.HTTP.Response.Header.SetCanonical(web.HeaderErrorCode, c.scratch)
	}
}

// handleVerify answers a successful check with 200 and no body. Envoy accepts only 200, and nginx drops the connection after a
// check with a body.
func handleVerify(c *Call) error {
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusOK)
	h.SetContentLength(0) // for HEAD too, which fasthttp would leave without
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.setIdentity(h)
	return nil
}

// rootPath is the path of a description that names none.
var rootPath = []byte("/")
