package authapi_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
)

// TestOpenAPI_IsTheRouteTable compares the served document with the routes, both ways.
func TestOpenAPI_IsTheRouteTable(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, nil)
	a := e.Do("GET", "/openapi.json", "")
	e.Want(a, 200, "")
	apitest.WantHeaders(t, a)
	if got := a.Header.Get("RateLimit-Policy"); got != `"documents";q=600;w=60` {
		t.Errorf("RateLimit-Policy = %q", got)
	}
	var doc struct {
		OpenAPI    string
		Paths      map[string]map[string]json.RawMessage
		Components struct{ Schemas, Responses, Headers map[string]json.RawMessage }
	}
	if err := json.Unmarshal([]byte(a.Body), &doc); err != nil {
		t.Fatalf("decode: %v", err)
	}
	if doc.OpenAPI != "3.1.0" {
		t.Errorf("openapi = %q", doc.OpenAPI)
	}
	want := map[string]bool{}
	query := map[string][]string{}
	for _, r := range apitest.RouteRows(e.Server) {
		path := strings.Replace(r.Pattern, "*", "{path}", 1)
		method := strings.ToLower(strings.Replace(r.Method, "ANY", "GET", 1))
		want[method+" "+path] = true
		if !r.AnyQuery {
			query[method+" "+path] = slices.Sorted(slices.Values(r.Query))
		}
		if doc.Paths[path][method] == nil {
			t.Errorf("%s %s is not in the document", r.Method, r.Pattern)
		}
	}
	ids := map[string]bool{}
	for path, item := range doc.Paths {
		for method, raw := range item {
			if !want[method+" "+path] {
				t.Errorf("the document has %s %s, which is no route", method, path)
			}
			var op struct {
				OperationID string
				Parameters  []struct{ Name, In string }
				Responses   map[string]json.RawMessage
				Security    []map[string]any
			}
			if err := json.Unmarshal(raw, &op); err != nil || op.OperationID == "" || ids[op.OperationID] || len(op.Responses) == 0 {
				t.Errorf("%s %s: operationId %q is missing or double, or there are no responses (%v)", method, path, op.OperationID, err)
			}
			ids[op.OperationID] = true
			// Where a user's token is a credential, the session in cookies is one; a key's own endpoints take neither, though a
			// key may come as a bearer token.
			schemes := map[string]bool{}
			for _, s := range op.Security {
				schemes["nobody"] = schemes["nobody"] || len(s) == 0
				for name := range s {
					schemes[name] = true
				}
			}
			if takes := schemes["bearer"] && !schemes["nobody"] && !strings.HasPrefix(path, "/oauth2/") && !strings.HasPrefix(path, "/api/v1/limits/") &&
				!strings.HasPrefix(path, apitest.KeyVerifyPath) && path != "/v1/GetRateLimits" && path != "/api/v1/auth/usage"; takes != schemes["session"] {
				t.Errorf("%s %s: security %v", method, path, op.Security)
			}
			var described []string
			for _, p := range op.Parameters {
				if p.In == "query" {
					described = append(described, p.Name)
				}
				if p.In == "path" && !strings.Contains(path, "{"+p.Name+"}") {
					t.Errorf("%s %s: parameter %s is not in the path", method, path, p.Name)
				}
			}
			slices.Sort(described)
			if taken, ok := query[method+" "+path]; ok && !slices.Equal(taken, described) {
				t.Errorf("%s %s takes the query parameters %q, and the document has %q", method, path, taken, described)
			}
		}
	}
	// Every reference must lead somewhere.
	for _, part := range strings.Split(a.Body, `"$ref":"#/components/`)[1:] {
		kind, name, _ := strings.Cut(part[:strings.IndexByte(part, '"')], "/")
		found := map[string]map[string]json.RawMessage{"schemas": doc.Components.Schemas, "responses": doc.Components.Responses, "headers": doc.Components.Headers}[kind]
		if found[name] == nil {
			t.Errorf("reference to %s/%s leads nowhere", kind, name)
		}
	}
}

// TestDocuments_AreLimitedByThemselves shows that documents spend from a bucket of their own, whatever the credential.
func TestDocuments_AreLimitedByThemselves(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.Limit.Documents, c.Limit.Anonymous = apitest.Rule(2), apitest.Rule(1) })
	var got []int
	for _, path := range []string{"/openapi.json", "/api/v1/health", "/api/v1/health", "/openapi.json", "/openapi.json"} {
		got = append(got, e.Do("GET", path, "", "X-API-Key", "bad").Status)
	}
	if want := []int{200, 200, 429, 200, 429}; !slices.Equal(got, want) {
		t.Errorf("statuses %v, want %v", got, want)
	}
}

// A provider's name is a segment of a path, so it must not be a word that a route has there.
func TestProviderNames_AreNoEndpoints(t *testing.T) {
	t.Parallel()
	for _, r := range apitest.RouteRows(apitest.Start(t, nil).Server) {
		if rest, ok := strings.CutPrefix(r.Pattern, "/api/v1/auth/"); ok && !slices.Contains(yieldToProviders, rest) {
			if name, _, _ := strings.Cut(rest, "/"); oauth.CheckProviderName(name) == nil {
				t.Errorf("a provider may be named %q, although there is the route %s", name, r.Pattern)
			}
		}
	}
}

// yieldToProviders are the endpoints below /api/v1/auth whose names a provider could have in an earlier release.
var yieldToProviders = []string{"usage", "balances"}

func TestProviderNames_GoBeforeNewEndpoints(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil)
	for _, name := range yieldToProviders {
		if a := x.Do("GET", "/api/v1/auth/"+name, ""); a.Status != 401 {
			t.Errorf("%s without such a provider: status %d, want the endpoint's 401", name, a.Status)
		}
		p := oauth.Provider{Name: name, Kind: "oidc", Issuer: x.IDP.URL, ClientID: idp.ClientID, ClientSecret: idp.ClientSecret}
		if err := x.Server.SetOAuth(oauth.Settings{RedirectURIs: []string{apitest.ReturnTo}, Providers: []oauth.Provider{p}}); err != nil {
			t.Fatal(err)
		}
		x.Ready(name)
		x.IDP.Set(idp.User{Subject: name, Name: name, Email: name + "@example.com"})
		b := x.Browser()
		back := x.IDP.Authorize(t, b.Begin(name, apitest.SignInQuery(apitest.ReturnTo, "json")))
		x.Want(b.Get(apitest.CallbackPath(t, back)), 200, "")
	}
}

func TestOpenAPI_IsValid(t *testing.T) {
	t.Parallel()
	apitest.CheckDocument(t)
}
