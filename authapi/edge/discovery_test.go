package edge_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

const (
	serverDocument   = "/.well-known/oauth-authorization-server"
	openIDDocument   = "/.well-known/openid-configuration"
	resourceDocument = "/.well-known/oauth-protected-resource"
)

func TestDiscovery_NeedsPublicURL(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for _, path := range []string{serverDocument, openIDDocument, resourceDocument} {
		a := e.Do("GET", path, "")
		if e.Want(a, 404, "not_found"); !strings.Contains(a.Problem(t).Detail, "public_url") {
			t.Errorf("%s: %s does not name the setting", path, a.Body)
		}
	}
	e.Want(e.Do("GET", "/.well-known/jwks.json", ""), 200, "")
}

func TestDiscovery_WithoutIssuers(t *testing.T) {
	t.Parallel()
	for signing, want := range map[string]string{"EdDSA": `["EdDSA"]`, "HS256": `["ES256"]`} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) {
			c.PublicURL, c.APIHosts, c.Auth.SigningAlgorithm = "https://api.example.com", []string{"api.example.com"}, signing
		})
		m := e.Do("GET", openIDDocument, "", "Host", "api.example.com").Object(t)
		if m["issuer"] != "https://api.example.com" || m["jwks_uri"] != "https://api.example.com/.well-known/jwks.json" ||
			apitest.Encode(m["id_token_signing_alg_values_supported"]) != want ||
			m["authorization_endpoint"] != "https://api.example.com/oauth2/authorize" {
			t.Errorf("%s: %s", signing, apitest.Encode(m))
		}
		e.Want(e.Do("GET", openIDDocument, "", "Host", "app.example.com"), 404, "not_found")
		if m := e.Do("GET", resourceDocument, "").Object(t); apitest.Encode(m["authorization_servers"]) != `["https://api.example.com"]` {
			t.Errorf("the resource's metadata is %s", apitest.Encode(m))
		}
		if got := e.Do("GET", "/api/v1/auth/verify?anonymous=deny", "").Header.Get("WWW-Authenticate"); got != `Bearer realm="sluice"` {
			t.Errorf("the challenge is %s", got)
		}
	}
}

// newResource returns a gateway with two issuers, whose routes need a credential.
func newResource(t *testing.T, change func(*authapi.Config, *route.Route)) (e *apitest.API, issuers string) {
	t.Helper()
	first, second := issuertest.Start(t, issuertest.Auth0), issuertest.Start(t, issuertest.Okta)
	return apitest.StartGateway(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "the application") }, func(c *authapi.Config, r *route.Route) {
		apitest.TrustIssuer(c, first)
		apitest.TrustIssuer(c, second)
		c.PublicURL, c.APIHosts = "https://api.example.com", []string{"api.example.com", "127.0.0.1"}
		r.PathPrefix, r.Rules = "/mcp", []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:read"}}}
		hosted := *r
		hosted.Name, hosted.Host = "hosted", "tools.example.com"
		c.Routes = append(c.Routes, hosted)
		change(c, r)
	}), apitest.Encode([]string{first.Name, second.Name})
}

// metadataURL returns the resource_metadata of a challenge, or "".
func metadataURL(challenge string) string {
	_, url, _ := strings.Cut(challenge, `, resource_metadata="`)
	return strings.TrimSuffix(url, `"`)
}

func TestResourceMetadata_IsOfTheURLThatWasCalled(t *testing.T) {
	t.Parallel()
	direct, _ := newResource(t, func(*authapi.Config, *route.Route) {})
	unnamed, _ := newResource(t, func(c *authapi.Config, _ *route.Route) { c.PublicURL = "" })
	proxied, issuers := newResource(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
	forwarded := func(host string) []string { return []string{"X-Forwarded-Host", host, "X-Forwarded-Proto", "http"} }
	for _, c := range []struct {
		e       *apitest.API
		headers []string
		origin  string
	}{
		{direct, []string{"Host", "api.example.com"}, "https://api.example.com"},
		{direct, []string{"Host", "Tools.example.com:443"}, "https://tools.example.com"},
		{direct, []string{"Host", "forged.example"}, "https://api.example.com"},
		{direct, append(forwarded("forged.example"), "Host", "api.example.com"), "https://api.example.com"},
		{unnamed, []string{"Host", "any.example:8080"}, "http://any.example:8080"},
		{proxied, forwarded("app.example:8000"), "http://app.example:8000"},
		{proxied, forwarded("api.example.com"), "https://api.example.com"},
	} {
		for _, credential := range [][]string{nil, {"Authorization", "Bearer a.b.c"}} {
			a := c.e.Do("POST", "/mcp/%7Ev1?x=1", "", append(credential, c.headers...)...)
			if got := metadataURL(a.Header.Get("WWW-Authenticate")); a.Status != 401 || got != c.origin+resourceDocument+"/mcp/%7Ev1" {
				t.Errorf("%v: %d with %s, want the origin %s", c.headers, a.Status, a.Header.Get("WWW-Authenticate"), c.origin)
			}
		}
		for _, path := range []string{"", "/mcp/%7Ev1"} {
			a := c.e.Do("GET", resourceDocument+path, "", c.headers...)
			if a.Object(t)["resource"] != c.origin+path || a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("Access-Control-Allow-Origin") != "*" {
				t.Errorf("%v: %s %v, want the resource %s", c.headers, a.Body, a.Header, c.origin+path)
			}
		}
	}
	m := proxied.Do("GET", resourceDocument+"/mcp", "").Object(t)
	if apitest.Encode(m["authorization_servers"]) != issuers || apitest.Encode(m["scopes_supported"]) != `["events:read"]` {
		t.Errorf("got %s, want the issuers %s and the route's scope", apitest.Encode(m), issuers)
	}
	if got := proxied.Do("GET", "/api/v1/auth/me", "").Header.Get("WWW-Authenticate"); got != `Bearer realm="sluice"` {
		t.Errorf("where no token of an issuer passes, the challenge is %s", got)
	}
}

func TestResourceMetadata_IsLinkedWithoutAnotherIssuer(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		c.PublicURL = "https://api.example.com"
		c.Routes = []route.Route{{Name: "metadata", PathPrefix: resourceDocument, Rules: []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}}}
	})
	challenge := e.Do("POST", "/api/v1/events", "", "Host", "api.example.com").Header.Get("WWW-Authenticate")
	if got, want := metadataURL(challenge), "https://api.example.com"+resourceDocument+"/api/v1/events"; got != want {
		t.Errorf("got %s, want a link to %s", challenge, want)
	}
}

func TestResourceMetadata_InEveryDialect(t *testing.T) {
	t.Parallel()
	e, _ := newResource(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
	const app, own = "http://app.example:8000" + resourceDocument, "https://api.example.com" + resourceDocument
	forwarded := func(host, uri string) []string {
		return []string{"X-Forwarded-Method", "GET", "X-Forwarded-Proto", "http", "X-Forwarded-Host", host, "X-Forwarded-Uri", uri}
	}
	for _, c := range []struct {
		path    string
		headers []string
		want    string
	}{
		{"", forwarded("app.example:8000", "/mcp?x=1"), app + "/mcp"},
		{"/nginx", []string{"X-Original-Method", "GET", "X-Original-URL", "http://app.example:8000/mcp?x=1"}, app + "/mcp"},
		{"/envoy/mcp?x=1", []string{"Host", "app.example:8000", "X-Forwarded-Proto", "http"}, app + "/mcp"},
		{"", []string{"Host", "api.example.com"}, own},
		{"", forwarded("app.example:8000", "/"), app},
		{"", forwarded("app.example:8000", `/mcp/",a="b`), app},
		{"", forwarded("app.example:8000", "/mcp/"+strings.Repeat("a", 600)), app},
		{"", forwarded(`a",b="c`, "/mcp"), own + "/mcp"},
	} {
		a := e.Do("GET", "/api/v1/auth/verify"+c.path, "", append(c.headers, "X-API-Key", "wrong")...)
		if got := a.Header.Get("WWW-Authenticate"); got != `Bearer realm="sluice", error="invalid_token", resource_metadata="`+c.want+`"` {
			t.Errorf("%s %.100q: %d with %s, want %s", c.path, c.headers, a.Status, got, c.want)
		}
	}
	got := ""
	for _, h := range e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Scheme: "http", Host: "app.example:8000", Path: "/mcp?x=1"}).Headers {
		if strings.EqualFold(h.Name, "WWW-Authenticate") {
			got = metadataURL(h.Value)
		}
	}
	if got != app+"/mcp" {
		t.Errorf("a described request gets %q", got)
	}
}

func TestDiscovery_GivesWayToRoutes(t *testing.T) {
	t.Parallel()
	get := func(e *apitest.API, path string, headers string) apitest.Answer {
		a, err := e.Raw("GET " + path + " HTTP/1.1\r\nHost: api.example.com\r\n" + headers + "\r\n")
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	e, _ := newResource(t, func(c *authapi.Config, r *route.Route) { c.APIHosts, r.PathPrefix = nil, "/" })
	for _, path := range []string{openIDDocument, resourceDocument, resourceDocument + "/mcp"} {
		if a := get(e, path, "X-API-Key: "+e.PutKey(nil, "*")+"\r\n"); a.Body != "the application" {
			t.Errorf("%s: %d %s", path, a.Status, a.Body)
		}
	}
	if a := get(e, "/mcp", ""); a.Status != 401 || metadataURL(a.Header.Get("WWW-Authenticate")) != "" {
		t.Errorf("%d names a document that Sluice does not serve: %s", a.Status, a.Header.Get("WWW-Authenticate"))
	}

	e, _ = newResource(t, func(_ *authapi.Config, r *route.Route) { r.PathPrefix = "/" })
	if metadataURL(get(e, "/mcp", "").Header.Get("WWW-Authenticate")) == "" || get(e, resourceDocument+"/mcp", "").Status != 200 {
		t.Error("the route hides the document on a host of the API")
	}

	// A route without an upstream gives the path back.
	e, _ = newResource(t, func(c *authapi.Config, r *route.Route) {
		c.APIHosts, r.PathPrefix = nil, "/"
		c.Routes = append(c.Routes, route.Route{Name: "metadata", PathPrefix: resourceDocument, Rules: []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}})
	})
	url := metadataURL(get(e, "/mcp", "").Header.Get("WWW-Authenticate"))
	if url != "https://api.example.com"+resourceDocument+"/mcp" || get(e, resourceDocument+"/mcp", "").Object(t)["resource"] != "https://api.example.com/mcp" {
		t.Errorf("the challenge names %q, or its document is wrong", url)
	}
}

func TestResourceMetadata_IsNamedIfAScopeIsMissing(t *testing.T) {
	t.Parallel()
	e, _ := newResource(t, func(*authapi.Config, *route.Route) {})
	a := e.Do("POST", "/mcp", "", "Host", "api.example.com", "X-API-Key", e.PutKey(nil, "triggers:read"))
	e.Want(a, 403, "insufficient_scope")
	if got := a.Header.Get("WWW-Authenticate"); metadataURL(got) != "https://api.example.com"+resourceDocument+"/mcp" {
		t.Errorf("the challenge is %s", got)
	}
}

// An MCP client in a browser sends a header with its version, so the browser asks for permission first.
func TestDiscovery_RespondsToPreflightsOfEveryPage(t *testing.T) {
	t.Parallel()
	for _, origins := range [][]string{nil, {apitest.PageOrigin}} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.CORS.Origins = origins })
		for path, want := range map[string]bool{
			serverDocument: true, openIDDocument: true, resourceDocument + "/mcp": true, "/.well-known/jwks.json": true,
			"/console/": false, "/oauth2/token": false,
		} {
			a := e.Do("OPTIONS", path, "", "Origin", "https://other.example", "Access-Control-Request-Method", "GET",
				"Access-Control-Request-Headers", "mcp-protocol-version")
			allowed := a.Status == 204 && a.Header.Get("Access-Control-Allow-Origin") == "*" &&
				strings.HasPrefix(a.Header.Get("Access-Control-Allow-Headers"), "*")
			if allowed != want {
				t.Errorf("%s with the origins %q: %d %v, want allowed %v", path, origins, a.Status, a.Header, want)
			}
		}
	}
}

func TestResourceMetadata_BelievesTheHostsInAudience(t *testing.T) {
	t.Parallel()
	e, _ := newResource(t, func(c *authapi.Config, _ *route.Route) {
		c.Issuers[1].Audience = []string{"api://forged.example", "https://MCP.example.com/mcp", "http://inside.example:8080"}
	})
	for host, origin := range map[string]string{
		"mcp.example.com": "https://mcp.example.com", "inside.example:8080": "http://inside.example:8080",
		"forged.example": "https://api.example.com", "example.com": "https://api.example.com",
	} {
		challenge := e.Do("POST", "/mcp", "", "Host", host).Header.Get("WWW-Authenticate")
		if got, want := metadataURL(challenge), origin+resourceDocument+"/mcp"; got != want {
			t.Errorf("%s: the challenge names %q, want %q", host, got, want)
		}
		if got := e.Do("GET", resourceDocument+"/mcp", "", "Host", host).Object(t)["resource"]; got != origin+"/mcp" {
			t.Errorf("%s: the resource is %v, want %s/mcp", host, got, origin)
		}
	}
}

func TestResourceMetadata_BesideARouteWithAHost(t *testing.T) {
	t.Parallel()
	e, _ := newResource(t, func(c *authapi.Config, r *route.Route) {
		r.Host, r.PathPrefix = "closed.example", "/"
		everybody := []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}
		c.Routes = append(c.Routes,
			route.Route{Name: "open", Host: "open.example", PathPrefix: "/", Upstream: r.Upstream, Rules: everybody},
			route.Route{Name: "metadata", PathPrefix: resourceDocument, Rules: everybody})
	})
	const document = resourceDocument + "/mcp"
	challenge := e.Do("POST", "/mcp", "", "Host", "closed.example").Header.Get("WWW-Authenticate")
	if got, want := metadataURL(challenge), "https://closed.example"+document; got != want {
		t.Errorf("the challenge names %q, want %q", got, want)
	}
	for host, want := range map[string]string{"closed.example": `"resource":"https://closed.example/mcp"`, "open.example": "the application"} {
		a, err := e.Raw("GET " + document + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n")
		if err != nil {
			t.Fatal(err)
		}
		if a.Status != 200 || !strings.Contains(a.Body, want) {
			t.Errorf("%s: got %d %s, want 200 with %s", host, a.Status, a.Body, want)
		}
	}
	e.Want(e.Do("GET", resourceDocument+"s", "", "Host", "closed.example"), 401, "authentication_required")
}
