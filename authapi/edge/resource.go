package edge

import (
	"bytes"
	"cmp"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// A protected resource's metadata (RFC 9728) tells a client where to get a token. The document of https://host/path is at
// https://host/.well-known/oauth-protected-resource/path, and a client uses it only if its `resource` is the URL that the client
// called. So the document and the challenge that names it depend on the request's host, and no cache may keep either.

const (
	resourcePath = route.MetadataPath
	// maxResourcePart bounds the host and the path in a challenge, in bytes. Proxies have little room for headers.
	maxResourcePart = 512
)

// ResourceRoutes returns the routes of the protected resources' metadata.
func ResourceRoutes() []Endpoint {
	return []Endpoint{
		{Method: "GET", Pattern: resourcePath, Handle: handleResource, Query: AnyQuery, Layer: LayerDocuments, Yields: true, AnyHost: true},
		{Method: "GET", Pattern: resourcePath + "/*", Handle: handleResource, Query: AnyQuery, Layer: LayerDocuments, Yields: true, AnyHost: true},
	}
}

type resourceMetadata struct {
	Resource string   `json:"resource"`
	Servers  []string `json:"authorization_servers"`
	Scopes   []string `json:"scopes_supported,omitempty"`
	Methods  []string `json:"bearer_methods_supported"`
}

// handleResource lists the issuers whose tokens can pass at the path. Sluice lists itself only if there are none, because clients take
// the first entry and expect to sign a user in there.
func handleResource(c *Call) error {
	e := c.edge
	scheme, host := e.calledOrigin(c, &forwardedRequest{})
	if host == "" {
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the request does not name exactly one host, and public_url is not set")
	}
	path, _ := web.CutPath(c.HTTP.Request.URI().PathOriginal(), resourcePath)
	doc := resourceMetadata{Resource: scheme + "://" + host + string(path), Methods: []string{"header"}}
	r := c.routeOfGet(host, cmp.Or(string(path), "/"))
	if r != nil {
		doc.Scopes = r.Scopes()
	}
	rules := signInRules(r)
	doc.nameIssuers(slices.DeleteFunc(slices.Clone(c.Settings.Audiences()), func(a policy.Audience) bool {
		return !hasURL(a) || !slices.ContainsFunc(rules, func(rule *route.Rule) bool { return a.CanPass(r, rule) })
	}))
	switch {
	case len(doc.Servers) > 0:
	case e.cfg.HTTP.PublicURL != "" && slices.ContainsFunc(rules, (*route.Rule).AdmitsOwn):
		doc.Servers = []string{e.cfg.Credentials.Tokens().Issuer()}
	default:
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "there is no authorization server to name for this path; set auth.issuers or public_url")
	}
	c.HTTP.Response.Header.SetCanonical(web.HeaderAllowOrigin, []byte("*"))
	return c.WriteJSON(http.StatusOK, doc)
}

// signInRules returns the rules of r for which a client needs a token. If there are none, or r is nil, it returns one without conditions.
func signInRules(r *route.CompiledRoute) (rules []*route.Rule) {
	if r != nil {
		r.EachRule(func(_ []string, rule *route.Rule) {
			if !rule.Anonymous {
				rules = append(rules, rule)
			}
		})
	}
	if rules == nil {
		return []*route.Rule{{}}
	}
	return rules
}

// hasURL reports whether the name of an audience's issuer is a URL, so that clients can find it.
func hasURL(a policy.Audience) bool {
	return strings.HasPrefix(a.Issuer, "https://") || strings.HasPrefix(a.Issuer, "http://")
}

// nameIssuers lists the issuers of these audiences, which it reorders. A client asks the first issuer for a token whose audience is the
// resource. So an audience that is the resource comes first, and decides about its final slash.
func (doc *resourceMetadata) nameIssuers(audiences []policy.Audience) {
	const same, butSlash, different = 0, 1, 2
	distance := func(a policy.Audience) int {
		switch {
		case a.Name == doc.Resource:
			return same
		case strings.TrimSuffix(a.Name, "/") == strings.TrimSuffix(doc.Resource, "/"):
			return butSlash
		}
		return different
	}
	slices.SortStableFunc(audiences, func(a, b policy.Audience) int { return distance(a) - distance(b) })
	if len(audiences) > 0 && distance(audiences[0]) == butSlash {
		doc.Resource = audiences[0].Name
	}
	for _, a := range audiences {
		doc.Servers = distinct.Append(doc.Servers, a.Issuer)
	}
}

// nameResourceMetadata adds resource_metadata to the challenge of a 401 or of a missing scope, if a token could
// pass, or has been sent. Without another issuer, only a route for the document says that clients look for it.
func (e *Edge) nameResourceMetadata(c *Call, p *web.Problem) {
	challenged := p.Status == http.StatusUnauthorized || p.Challenge != ""
	takesForeign := c.to.route != nil && (c.to.route.Auth == AuthRule || c.to.route.Foreign || c.Principal.Foreign != nil)
	if !challenged || !takesForeign {
		return
	}
	ownDocument := e.cfg.HTTP.PublicURL != "" && c.routing.servesMetadata
	if !ownDocument && !slices.ContainsFunc(c.Settings.Audiences(), hasURL) {
		return
	}
	d := forwardedRequest{Path: c.HTTP.Request.URI().PathOriginal()}
	if c.to.route.verify != 0 {
		d = c.described.forwardedRequest
	}
	scheme, host := e.calledOrigin(c, &d)
	if host == "" {
		return
	}
	path := d.Path
	if string(path) == "/" || len(path) > maxResourcePart || !web.CanonicalPath(web.PlainEscapes(path)) || bytes.ContainsAny(path, `"<>`) {
		path = nil // the document of the whole host
	}
	document := resourcePath + string(path)
	r := c.routeOfGet(host, document)
	if r != nil && r.Upstreams != nil && !e.listedHost([]byte(host)) && !keepsMetadata(c.Settings, r, []byte(host), []byte(document)) {
		return // the path is an application's, which may have no document there
	}
	p.Challenge = cmp.Or(p.Challenge, web.ChallengeNone) + `, resource_metadata="` + scheme + "://" + host + document + `"`
}

// keepsMetadata reports whether Sluice serves a document at this host and path, although the gateway route winner covers them.
func keepsMetadata(set *policy.Settings, winner *route.CompiledRoute, host, path []byte) bool {
	if winner.Host() == "" || !bytes.HasPrefix(path, []byte(resourcePath)) {
		return false
	}
	return slices.ContainsFunc(set.Routes(), func(r *route.CompiledRoute) bool { return r.Includes(host, path) && r.KeepsMetadataFrom(winner) })
}

// routeOfGet returns the configured route that covers a GET of this host and path, or nil.
func (c *Call) routeOfGet(host, path string) *route.CompiledRoute {
	return c.Settings.Match(&route.Request{
		Method: []byte(http.MethodGet), Host: []byte(host), Path: []byte(path), Client: new(header.Request), Names: route.SentNames,
	}).Route
}

// calledOrigin returns the scheme and the host, with its port, that the client called. d is the description of a check, if one is
// given. A host counts only if a trusted proxy names it or the settings know it. Otherwise the result is that of the public URL.
// Without a public URL every well-formed host counts, and host is "" for the others.
func (e *Edge) calledOrigin(c *Call, d *forwardedRequest) (scheme, host string) {
	sent := d.Host
	if !d.Given {
		sent = c.forwardedHost()
	}
	ownScheme, ownHost, _ := strings.Cut(strings.TrimSuffix(strings.ToLower(e.cfg.HTTP.PublicURL), "/"), "://")
	host = strings.ToLower(string(sent))
	name, ownName := string(route.HostOnly([]byte(host))), string(route.HostOnly([]byte(ownHost)))
	believed := d.Given || c.Client.Trusted || ownHost == "" || name == ownName || slices.Contains(e.cfg.HTTP.APIHosts, name) ||
		slices.ContainsFunc(c.Settings.Routes(), func(r *route.CompiledRoute) bool { return r.Host() != "" && route.HostCovers(r.Host(), []byte(name)) })
	usualScheme := ownScheme
	if !believed {
		usualScheme = audienceScheme(c.Settings, name)
		believed = usualScheme != ""
	}
	// Some proxies drop the port, so the public URL's name alone means the public URL.
	if name == "" || len(host) > maxResourcePart || !web.PlainHost(sent) || !believed || host == ownHost || host == ownName {
		return ownScheme, ownHost
	}
	if scheme = strings.ToLower(string(d.Scheme)); scheme != "http" && scheme != "https" {
		scheme = cmp.Or(string(e.cfg.Acceptor.ForwardedScheme(c.HTTP, c.Header, &c.Client)), usualScheme, "http")
	}
	if scheme == "https" {
		return scheme, strings.TrimSuffix(host, ":443")
	}
	return scheme, strings.TrimSuffix(host, ":80")
}

// audienceScheme returns the scheme of the first audience that is an HTTP URL with this host name, or "". name is in lower case.
func audienceScheme(set *policy.Settings, name string) string {
	for _, audience := range set.Audiences() {
		scheme, rest, _ := strings.Cut(strings.ToLower(audience.Name), "://")
		host, _, _ := strings.Cut(rest, "/")
		isHTTP := scheme == "http" || scheme == "https"
		if isHTTP && string(route.HostOnly([]byte(host))) == name {
			return scheme
		}
	}
	return ""
}
