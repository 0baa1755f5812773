package edge

import (
	"bytes"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file reads how a proxy describes the request that it asks about. Start with [readForwarded] and [forwardedRequest.Need].
//
// Each dialect has its own endpoint and reads only its own headers. nginx passes a client's headers on, so with one endpoint a
// client could send whichever header takes precedence.

// dialect says where a forward-auth check finds the description of its request. Each dialect has a separate endpoint, so that a
// client cannot choose it.
type dialect uint8

// The dialects.
const (
	dialectForwarded dialect = 1 // X-Forwarded-Method, -Uri, -Host
	dialectNginx     dialect = 2 // X-Original-Method, X-Original-URL
	dialectEnvoy     dialect = 3 // the check's own method, host and path
	dialectDescribed dialect = 4 // the description came over another protocol
)

// The paths of the checks.
const (
	verifyPath = "/api/v1/auth/verify"
	nginxPath  = verifyPath + "/nginx"
	envoyPath  = verifyPath + "/envoy"
)

// envoyRest returns the described path of a check in Envoy's dialect. ok is false if path is not such a check.
func envoyRest(path []byte) (rest []byte, ok bool) {
	n := len(envoyPath)
	if len(path) < n || string(path[:n]) != envoyPath || len(path) > n && path[n] != '/' {
		return nil, false
	}
	return path[n:], true
}

// forwardedRequest is what a proxy says of the request that it asks about. Its bytes are the check's own.
type forwardedRequest struct {
	Given             bool
	twice             string // a header that occurs more than once, "" for none
	method            []byte
	Host, Path, Query []byte
	Scheme            []byte // empty if the dialect has no place for it
	site              []byte // that the proxy serves; see route.Request.Site
	names             *route.RequestNames
	joined            bool // see route.Request.Joined
	hasBody           bool // see route.Request.HasBody
}

// describedRequest is the request that a check describes. It is empty in other calls.
type describedRequest struct {
	forwardedRequest
	asked   *Description // set only in a check that did not come over HTTP
	options checkOptions
}

// read reads the description of a check in its dialect. Only a trusted proxy can give one.
func (d *describedRequest) read(in dialect, check *fasthttp.Request, h *header.Request, trusted bool) {
	switch {
	case in == dialectDescribed:
		d.forwardedRequest = newForwardedRequest(d.asked.Method, d.asked.Scheme, d.asked.Host, d.asked.Path)
		d.hasBody, d.site = d.asked.HasBody, []byte(d.asked.Site)
	case trusted:
		d.forwardedRequest = readForwarded(in, check, h)
		if d.Given {
			d.site = d.one(h, header.XForwardedSite)
		}
	}
}

// queryOr returns the query of the described request. Without a description, it returns that of own.
func (d *describedRequest) queryOr(own *fasthttp.Request) []byte {
	if d.Given {
		return d.Query
	}
	return own.URI().QueryString()
}

// lineOr returns the method, host and path of the described request. Without a description, it returns those of own.
func (d *describedRequest) lineOr(own *fasthttp.Request) (method, host, path []byte) {
	switch {
	case d.Given:
		return d.method, d.Host, d.Path
	case d.asked != nil: // the check was refused before it was read
		return []byte(d.asked.Method), []byte(d.asked.Host), []byte(d.asked.Path)
	}
	return own.Header.Method(), own.Header.Host(), own.URI().PathOriginal()
}

var (
	forwardedNames = &route.RequestNames{Method: "X-Forwarded-Method", Host: "X-Forwarded-Host", Path: "X-Forwarded-Uri"}
	nginxNames     = &route.RequestNames{Method: "X-Original-Method", Host: "X-Original-URL", Path: "X-Original-URL"}
)

// newForwardedRequest returns a description that did not come over HTTP. uri includes the query.
func newForwardedRequest(method, scheme, host, uri string) forwardedRequest {
	d := forwardedRequest{Given: true, method: []byte(method), Scheme: []byte(scheme), Host: []byte(host), names: route.SentNames, joined: true}
	d.Path, d.Query, _ = bytes.Cut([]byte(uri), []byte("?"))
	return d
}

// readForwarded returns the description in a trusted proxy's check.
func readForwarded(in dialect, check *fasthttp.Request, h *header.Request) (d forwardedRequest) {
	d.names = route.SentNames
	switch in {
	case dialectForwarded:
		d.names = forwardedNames
		d.method = d.one(h, header.XForwardedMethod)
		d.Path = d.one(h, header.XForwardedURI)
		d.Given = d.Given || len(d.method) > 0 || len(d.Path) > 0
		if d.Given {
			d.Host = d.one(h, header.XForwardedHost)
		}
	case dialectNginx:
		d.names = nginxNames
		d.method = d.one(h, header.XOriginalMethod)
		d.Path = d.one(h, header.XOriginalURL)
		d.Given = d.Given || len(d.method) > 0 || len(d.Path) > 0
		if i := bytes.Index(d.Path, []byte("://")); i > 0 && d.Path[0] != '/' {
			d.Scheme, d.Host = d.Path[:i], d.Path[i+3:]
			d.Path = nil
			if j := bytes.IndexByte(d.Host, '/'); j >= 0 {
				d.Host, d.Path = d.Host[:j], d.Host[j:]
			}
		}
	case dialectEnvoy:
		d.Given = true
		d.joined = true
		d.hasBody = announcesBody(&check.Header) // Envoy sends it only with with_request_body
		d.method, d.Host = check.Header.Method(), check.Header.Host()
		d.Path, _ = envoyRest(check.URI().PathOriginal())
		if len(d.Path) == 0 {
			d.Path = rootPath
		}
		d.Query = check.URI().QueryString()
		return d
	}
	d.Path, d.Query, _ = bytes.Cut(d.Path, []byte("?"))
	return d
}

// one returns the only line of a header. With several lines, the proxy's cannot be told from the client's.
func (d *forwardedRequest) one(h *header.Request, kind header.Kind) []byte {
	switch lines := h.Values(kind); len(lines) {
	case 0:
		return nil
	case 1:
		return lines[0]
	}
	d.twice, d.Given = kind.String(), true
	return nil
}

// Need finds what the described request needs. sites, open and noPreflights are as in [route.Request].
func (d *forwardedRequest) Need(set *policy.Settings, sites *route.Sites, client *header.Request, open, noPreflights bool) route.Requirement {
	switch {
	case d.twice != "":
		return route.Requirement{Bad: route.Unclear("no_route", d.twice+" occurs more than once")}
	case len(d.Path) == 0:
		return route.Requirement{Bad: route.Unclear("no_route", d.names.Path+" names no path")}
	}
	q := route.Request{Method: d.method, Host: d.Host, Path: d.Path, Query: d.Query, Client: client, Joined: d.joined, Open: open, Names: d.names}
	q.Described = true
	q.HasBody, q.NoPreflights, q.Sites, q.Site = d.hasBody, noPreflights, sites, d.site
	n := set.Match(&q)
	if n.Bad == nil && n.Rule == nil {
		n.Bad = errNoRoute(n.Route)
	}
	return n
}

// errNoRoute returns the refusal of a request that no rule covers. r is its route, or nil.
func errNoRoute(r *route.CompiledRoute) *web.Problem {
	p := route.Unclear("no_route", "no route covers this request")
	if r == nil {
		return p.CausedBy(web.NewSetting("routes_default", "deny"))
	}
	return p.CausedBy(r.MethodsSetting())
}

// rootPath is the path of a description that names none.
var rootPath = []byte("/")

// isForwardAuth reports whether a request's target, as it was sent, is that of a forward-auth check in any dialect.
func isForwardAuth(target []byte) bool {
	if i := bytes.Index(target, []byte("://")); i > 0 && target[0] != '/' {
		target = target[i+3:]
		target = target[max(bytes.IndexByte(target, '/'), 0):]
	}
	rest, ok := web.CutPath(target, verifyPath)
	if !ok || endsPath(rest) {
		return ok
	}
	if nginx, ok := web.CutPath(rest, nginxPath[len(verifyPath):]); ok {
		return endsPath(nginx)
	}
	envoy, ok := web.CutPath(rest, envoyPath[len(verifyPath):])
	return ok && (endsPath(envoy) || envoy[0] == '/')
}

// endsPath reports whether the path of a target ends where rest begins.
func endsPath(rest []byte) bool { return len(rest) == 0 || rest[0] == '?' }
