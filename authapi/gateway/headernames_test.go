package gateway_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web/identity"
)

// spellings are all ways to write a name that CGI makes one variable of: each character that a name may have in the place of the hyphens,
// alone and mixed with hyphens and underscores.
func spellings(name string) []string {
	var out []string
	for _, c := range "!#$%&'*+.^_`|~" {
		for _, others := range []string{string(c), "-", "_"} {
			first, rest, _ := strings.Cut(name, "-")
			out = append(out, first+string(c)+strings.ReplaceAll(rest, "-", others))
		}
	}
	return out
}

// TestGateway_OtherSpellings: what only the node may say, and credentials, reach no upstream in any spelling that an application takes for the name.
func TestGateway_OtherSpellings(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	names := identity.Headers{Method: "X-How", User: "Remote-Id", Organization: "X-Tenant-Id", Key: "X-With", Scopes: "Remote-Rights"}
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() },
		func(c *authapi.Config, _ *route.Route) { c.Identity = names })
	for _, name := range []string{
		names.Method, names.User, names.Organization, names.Key, names.Scopes, "X-Auth-User", "X-Auth-Request-User", "Remote-User", "Remote-Groups",
		"X-API-Key", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Prefix", "X-Real-IP", "X-Request-Id", "X-Original-URL", "X-Rewrite-URL",
	} {
		headers := []string{"X.Kept", "kept"}
		for _, other := range spellings(name) {
			headers = append(headers, other, "spoofed")
		}
		e.Want(e.Do("GET", "/api/v1/events", "", headers...), 200, "")
		h := <-seen
		for got, lines := range h {
			if strings.Contains(strings.Join(lines, " "), "spoofed") {
				t.Errorf("the upstream got %s: %q", got, lines)
			}
		}
		if len(h.Values("X.Kept")) != 1 {
			t.Errorf("a header that means nothing here did not arrive: %v", h)
		}
	}
}

// A claim of another issuer and upstream_headers may replace this node's headers. The upstream must get only the replacement.
func TestGateway_ReplacedHeadersComeOnce(t *testing.T) {
	t.Parallel()
	seen := make(chan http.Header, 1)
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header.Clone() },
		func(c *authapi.Config, r *route.Route) {
			apitest.TrustIssuer(c, i)
			c.Issuers[0].Headers = map[string]string{"X-Auth-Environment": "stage", "X-Stage": "stage"}
			r.PathPrefix, r.Rules = "/x", []route.RouteRule{{Methods: []string{"*"}}}
			r.UpstreamHeaders = map[string]string{"X-Auth-Organization": "ours", "X-Auth-User": "", "X-Unset": ""}
		})
	token := i.Token(issuertest.M{"stage": "blue"})
	e.Want(e.Do("GET", "/x", "", "Authorization", "Bearer "+token, "X-Stage", "forged", "X-Unset", "forged"), 200, "")
	got := <-seen
	for name, want := range map[string][]string{
		"X-Auth-Environment": {"blue"}, "X-Stage": {"blue"}, "X-Auth-Organization": {"ours"}, "X-Auth-User": {""}, "X-Unset": nil,
	} {
		if !slices.Equal(got[name], want) {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
}
