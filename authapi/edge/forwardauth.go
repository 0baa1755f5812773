package edge

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This part reads how a proxy describes the request that it asks about. Start with [readForwarded] and [forwardedRequest.Need].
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

// This part is about forward-auth checks that do not give Sluice a path that it can trust. No route's rule can apply to such a check.
// So it always needs a credential. If any route exists, it must also say that it asks about nothing else.

// hasPath reports whether a trusted proxy has named the path of the request that a check is about.
func (c *Call) hasPath() bool {
	// A balancer before the node may have replaced the proxy's header. One route's rules would then apply to all paths.
	return len(c.described.Path) > 0 && (c.to.route.verify != dialectNginx || !namesItself(c))
}

// namesItself reports whether X-Original-URL is exactly the target of the check. Azure's Application Gateway and IIS add this header to
// every request.
func namesItself(c *Call) bool {
	lines := c.Header.Values(header.XOriginalURL)
	return len(lines) == 1 && bytes.Equal(lines[0], c.HTTP.Request.Header.RequestURI())
}

// describingHeaders are sent only in a check about a request. No dialect reads X-Original-URI, but nginx's manual suggests it.
var describingHeaders = [...]header.Kind{
	header.XForwardedURI, header.XForwardedMethod, header.XForwardedSite, header.XOriginalURI, header.XOriginalMethod, header.XOriginalURL,
}

// lostPath reports whether something shows that a check without a path is about a request.
func (c *Call) lostPath(query *checkOptions) bool {
	sent := func(kind header.Kind) bool {
		if kind == header.XOriginalURL && namesItself(c) {
			return false
		}
		return slices.ContainsFunc(c.Header.Values(kind), func(line []byte) bool { return len(line) > 0 })
	}
	return c.to.route.verify != dialectForwarded || query.described || slices.ContainsFunc(describingHeaders[:], sent)
}

// refusePathless returns the refusal of a check without a path that could skip a route's rules, and tells the operators. It returns nil for
// any other check without a path.
func (e *Edge) refusePathless(c *Call, query *checkOptions) *web.Problem {
	if len(c.Settings.Routes()) == 0 || c.described.twice != "" || c.described.asked != nil { // the last two have their own errors
		return nil
	}
	lost := c.lostPath(query)
	if !lost && query.needsCredential {
		return nil
	}
	mistake := warning.CheckWithoutURI
	var cause web.Setting
	switch {
	case !c.Client.Trusted:
		mistake, cause = warning.CheckUntrusted, web.NewSetting("trusted_proxies", e.cfg.HTTP.TrustedProxies)
	case c.to.route.verify == dialectNginx:
		mistake = warning.CheckWithoutURL
	}
	detail := mistake.Cure
	if !lost {
		// Any client can send such a check, also through a trusted balancer. So the status must not advise trusting its sender.
		mistake, detail = warning.CheckWithoutURI, bareCheck
	}
	e.cfg.Warnings.Report(mistake, "", func() []any { return []any{"address", c.HTTP.RemoteIP().String(), "route", c.Pattern()} })
	return route.Unclear("no_route", detail).CausedBy(cause)
}

const bareCheck = "this check names no path, so it would skip the routes' rules. A proxy must be in trusted_proxies, and send X-Forwarded-Uri, " +
	"X-Forwarded-Method and X-Forwarded-Host. Only a program that asks about a credential, and not about a request, adds ?anonymous=deny instead"

// details is a Call as [route.Details]. A policy thus counts the value that the application gets.
type details Call

// Query implements [route.Details].
func (o *details) Query() []byte { return o.described.queryOr(&o.HTTP.Request) }

// Site implements [route.Details].
func (o *details) Site() []byte { return o.described.site }

// Has implements [route.OwnHeaders].
func (o *details) Has(name string) bool {
	isClaim := func(claim issuer.HeaderName) bool { return web.SameName(claim.Bytes, name) }
	return web.SameName(headerRealIP, name) || o.edge.identity.Has([]byte(name)) ||
		slices.ContainsFunc(o.edge.cfg.Credentials.Issuers().Headers(), isClaim)
}

// Append implements [route.OwnHeaders].
func (o *details) Append(b []byte, name string) []byte {
	c := (*Call)(o)
	if c.statedCost.claimedAddr && web.SameName(headerRealIP, name) { // see policy.Request.Claimed
		b = append(append(b, c.Principal.OrganizationID...), 0)
	}
	c.buf.picker = headerPicker{name: name, to: b}
	c.setIdentity(&c.buf.picker)
	return c.buf.picker.to
}

// headerPicker appends the value of one header, in any spelling, and ignores the others.
type headerPicker struct {
	name string
	to   []byte
}

// SetCanonical implements web.HeaderSetter.
func (p *headerPicker) SetCanonical(name, value []byte) {
	if web.SameName(name, p.name) {
		p.to = append(p.to, value...)
	}
}

// checkOptions is the query of a check, in which an operator can tighten the rules. The zero value tightens nothing.
type checkOptions struct {
	scoped          *fasthttp.Args // the query if it has a scope, otherwise nil
	cost            int64          // 0 if the query states none
	needsCredential bool
	// described means that the check is about a request. A balancer can delete a check's headers, but leaves its query.
	described bool
	mistake   string // says what is misspelt, or is ""
}

// readOptions reads the query of a check. Every occurrence of a parameter counts, because a proxy may append the client's query.
func readOptions(args *fasthttp.Args) (q checkOptions) {
	for key, value := range args.All() {
		switch string(key) {
		case "described":
			q.described = q.described || string(value) == "1"
		case "scope":
			q.scoped, q.needsCredential = args, true
		case "anonymous":
			q.needsCredential = q.needsCredential || string(value) == "deny"
			if string(value) != "deny" && string(value) != "allow" {
				q.mistake = "write anonymous=deny in the check's query, or leave that parameter out"
			}
		case "cost":
			cost, _ := fasthttp.ParseUint(value) // -1 if it is not a number
			q.cost = max(q.cost, int64(cost))
		default:
			for _, name := range [...]string{"scope", "anonymous"} {
				if resembles(key, name) {
					q.mistake = "the check's query has an unknown parameter that resembles " + name + ": write scope=NAME for each scope, or anonymous=deny"
				}
			}
		}
	}
	return q
}

// resembles reports whether a word of key is name with one slip at most, in any case. So "required_scopes" and "Scope[]" resemble "scope".
// A slip is one letter that is added, missing or wrong, or two that are swapped.
func resembles(key []byte, name string) bool {
	var room [64]byte
	words := room[:copy(room[:], key)]
	for i, c := range words {
		words[i] = web.FoldName(c)
	}
	for len(words) > 0 {
		var word []byte
		word, words, _ = bytes.Cut(words, []byte{'-'})
		rest := name
		for len(word) > 0 && len(rest) > 0 && word[0] == rest[0] {
			word, rest = word[1:], rest[1:]
		}
		for len(word) > 0 && len(rest) > 0 && word[len(word)-1] == rest[len(rest)-1] {
			word, rest = word[:len(word)-1], rest[:len(rest)-1]
		}
		swapped := len(word) == 2 && len(rest) == 2 && word[0] == rest[1] && word[1] == rest[0]
		if swapped || (len(word) <= 1 && len(rest) <= 1) {
			return true
		}
	}
	return false
}

// refuseMisspelt returns the 400 for a query that seems to ask for a condition which the check would ignore, or nil.
func (c *Call) refuseMisspelt(q *checkOptions) *web.Problem {
	// Caddy sends the client's query if the check's URL has none. An application may have such parameters.
	if q.mistake == "" || (c.described.Given && bytes.Equal(c.described.Query, c.HTTP.URI().QueryString())) {
		return nil
	}
	return web.NewProblem(http.StatusBadRequest, "malformed_request", q.mistake)
}

// permit returns a problem if the caller lacks a scope that the query names.
func (q *checkOptions) permit(who caller) error {
	if q.scoped == nil {
		return nil
	}
	for key, scope := range q.scoped.All() {
		if string(key) == "scope" && (len(scope) == 0 || !who.has(string(scope))) {
			return who.explainMissing(string(scope), problemScope(scope))
		}
	}
	return nil
}

// problemScope is web.MissingScope for a scope from a query. It names the scope only if that is safe in a header.
func problemScope(scope []byte) *web.Problem {
	if s := string(scope); web.ScopeToken(s) {
		return web.MissingScope(s)
	}
	return web.MissingScope("*")
}
