package apitest

import (
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// CredentialCheck is the target of a forward-auth check that asks only about a credential.
const CredentialCheck = "/api/v1/auth/verify?anonymous=deny"

// Verify calls the forward-auth check with these headers. Unless they name a path, it asks only about the credential.
func (e *API) Verify(headers ...string) Answer {
	e.T.Helper()
	if slices.Contains(headers, "X-Forwarded-Uri") {
		return e.Do("GET", "/api/v1/auth/verify", "", headers...)
	}
	return e.Do("GET", CredentialCheck, "", headers...)
}

// VerifyBearer calls the forward-auth check with a bearer token.
func (e *API) VerifyBearer(token string) Answer {
	e.T.Helper()
	return e.Verify("Authorization", "Bearer "+token)
}

// Visit calls an endpoint that needs no credential, and spends from all limits.
func (e *API) Visit(headers ...string) Answer {
	e.T.Helper()
	return e.Do("GET", "/api/v1/health", "", headers...)
}

// Described calls the forward-auth check about a request, as a proxy would.
func (e *API) Described(method, uri string, headers ...string) Answer {
	e.T.Helper()
	return e.Verify(append(headers, "X-Forwarded-Method", method, "X-Forwarded-Uri", uri, "X-Forwarded-Host", "a.example")...)
}

// EveryWay returns the answers to one request from the gateway, from each dialect of the check, and from the check that gRPC calls.
func (e *API) EveryWay(method, path string, headers ...string) map[string]Answer {
	e.T.Helper()
	headers = slices.Clip(headers)
	d := &edge.Description{Method: method, Host: "a.example", Path: path}
	for pair := range slices.Chunk(headers, 2) {
		if name := strings.ToLower(pair[0]); e.Server.Edge.ReadsHeader(name) {
			d.Headers = append(d.Headers, web.HeaderPair{Name: name, Value: pair[1]})
		}
	}
	grpc := e.Server.Edge.CheckDescribed(d)
	return map[string]Answer{
		"gateway":   e.Do(method, path, "", append(headers, "Host", d.Host)...),
		"forwarded": e.Described(method, path, headers...),
		"nginx":     e.Do("GET", "/api/v1/auth/verify/nginx", "", append(headers, "X-Original-Method", method, "X-Original-URL", "https://a.example"+path)...),
		"envoy":     e.Do(method, "/api/v1/auth/verify/envoy"+path, "", append(headers, "Host", d.Host)...),
		"gRPC":      {Status: grpc.Status, Body: string(grpc.Body)},
	}
}

// WantEveryWay checks the status and the problem code of the answers from [API.EveryWay].
func (e *API) WantEveryWay(what string, answers map[string]Answer, status int, code string) {
	e.T.Helper()
	for way, a := range answers {
		if a.Status != status || code != "" && !strings.Contains(a.Body, `"code":"`+code+`"`) {
			e.T.Errorf("%s, %s: got %d %s, want %d %s", what, way, a.Status, a.Body, status, code)
		}
	}
}

// AddRoutes adds the routes of `sluice dev`, and a nested one. It also raises the limits.
func AddRoutes(cfg *authapi.Config) {
	cfg.Limit.Anonymous, cfg.Limit.APIKey = Rule(1000), Rule(1000)
	cfg.Routes = append(cfg.Routes,
		route.Route{Name: "events", PathPrefix: "/api/v1/events", Rules: []route.RouteRule{
			{Methods: []string{"GET"}, Scopes: []string{"events:read"}, Anonymous: true, Cost: 1},
			{Methods: []string{"*"}, Scopes: []string{"events:write"}, Cost: 5},
		}},
		route.Route{Name: "private", PathPrefix: "/api/v1/events/private/", Rules: []route.RouteRule{{Methods: []string{"GET"}}}},
	)
}

// TrustIssuer makes the server accept the tokens of i. The first issuer is also asked about opaque tokens.
func TrustIssuer(c *authapi.Config, i *issuertest.Issuer) {
	if c.Clock != nil {
		i.Now = c.Clock
	}
	s := issuer.Settings{Issuer: i.Name, Audience: []string{issuertest.Audience}, Claims: issuer.Claims{Organization: "org", Plan: "plan"}}
	if len(c.Issuers) == 0 {
		s.Introspection = issuer.Introspection{URL: i.IntrospectionURL, ClientID: issuertest.ClientID, ClientSecret: issuertest.ClientSecret, CacheTime: time.Second}
	}
	c.Issuers = append(c.Issuers, s)
}
