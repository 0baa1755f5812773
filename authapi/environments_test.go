package authapi_test

import (
	"net/http"
	"slices"
	"testing"

	"sluice/authapi"
	"sluice/authapi/authtest/issuertest"
)

// keyIn creates a key of an environment. more holds further fields of the request.
func (e *edge) keyIn(p person, environment string, more object, scopes ...string) object {
	e.t.Helper()
	body := object{"name": environment, "organization_id": p.org, "scopes": scopes, "environment": environment}
	for name, value := range more {
		body[name] = value
	}
	a := e.send("POST", "/api/v1/api-keys", p.token, body)
	e.want(a, 201, "")
	return a.object(e.t)
}

func TestEnvironment_Header(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	e := newGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() }, func(c *authapi.Config, _ *authapi.Route) {
		c.Auth.Argon2 = cheapArgon2
		trustLoopback(c)
	})
	if err := e.srv.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := e.register()
	live, test := e.keyIn(p, "live", nil, "events:read"), e.keyIn(p, "test", nil, "events:read")
	for credential, want := range map[string]string{secretOf(live): "live", secretOf(test): "test", e.keyToken(test, ""): "test", p.token: "", "": ""} {
		for _, path := range []string{"/api/v1/auth/verify", "/api/v1/auth/verify/nginx", "/api/v1/auth/verify/envoy/api/v1/events", "/api/v1/events"} {
			a := e.send("GET", path, credential, nil, "X-Auth-Environment", "forged", "X_Auth_Environment", "forged", "Remote-Environment", "forged")
			e.want(a, 200, "")
			got := a.header
			if path == "/api/v1/events" {
				got = <-seen
			}
			if !slices.Equal(got.Values("X-Auth-Environment"), []string{want}) || got.Get("X_Auth_Environment")+got.Get("Remote-Environment") != "" {
				t.Errorf("%s: headers are %v, want the environment %q", path, got, want)
			}
		}
	}
}

// Tokens of GitHub Actions have a claim "environment", and a configuration may send it in this header.
func TestEnvironment_HeaderFromAClaim(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	e := newEdge(t, func(c *authapi.Config) {
		trustIssuer(c, i)
		c.Issuers[0].Headers = map[string]string{"X-Auth-Environment": "environment"}
	})
	for credential, want := range map[string]string{i.Token(issuertest.M{"environment": "staging"}): "staging", e.key(nil, "events:read"): "live"} {
		if got := e.verifyBearer(credential).header.Values("X-Auth-Environment"); !slices.Equal(got, []string{want}) {
			t.Errorf("X-Auth-Environment is %q, want %q", got, want)
		}
	}
}
