package proxies

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// This file tries to choose a check's rules and an application's headers from the client's side, behind each real proxy.

// withSite returns a shipped site that names another host than apiHost, or "" to name none at all.
func withSite(t *testing.T, proxy *siteProxy, name string) site {
	return site{proxy: proxy, files: harness.TodaysFiles, edit: func(text string) string {
		switch {
		case name == "*":
			return text
		case name != "":
			return strings.ReplaceAll(named(t, proxy, text), apiHost, name)
		case proxy == nginxWhole: // nginx wants the variable to exist, and sends no empty header
			return replaceOnce(t, text, "set $sluice_site *;", `set $sluice_site "";`)
		case proxy == traefikSite:
			return replaceOnce(t, text, `X-Forwarded-Site: "*"`, `X-Forwarded-Site: ""`)
		}
		return regexp.MustCompile(`(?m)^\s*(set \$sluice_site \$|vars sluice_site |http-request set-var\(txn.sluice_site\)).*$`).ReplaceAllString(text, "")
	}}
}

// In each case, the application of apiHost gets every request that the proxy admits. Each has its own first segment.
const weakerRoutes = `SLUICE_ROUTES=[
	{ name = "api", host = "api.example.com", path = "/orders", rules = [{ methods = ["*"] }] },
	{ name = "www", host = "www.example.com", path = "/orders", rules = [{ methods = ["*"], anonymous = true }] },
	{ name = "api-upstream", host = "api.example.com", path = "/upstream", upstream = "http://127.0.0.1:1", rules = [{ methods = ["*"] }] },
	{ name = "www-upstream", host = "www.example.com", path = "/upstream", upstream = "http://127.0.0.1:2", rules = [{ methods = ["*"], anonymous = true }] },
	{ name = "api-rate", host = "api.example.com", path = "/rate", rules = [{ methods = ["*"] }] },
	{ name = "www-rate", host = "www.example.com", path = "/rate", rules = [{ methods = ["*"] }] },
	{ name = "api-preflight", host = "api.example.com", path = "/preflight", forward_preflights = false, rules = [{ methods = ["*"] }] },
	{ name = "www-preflight", host = "www.example.com", path = "/preflight", forward_preflights = true, rules = [{ methods = ["*"] }] },
	{ name = "api-method", host = "api.example.com", path = "/method", rules = [{ methods = ["GET"] }] },
	{ name = "www-method", host = "www.example.com", path = "/method", rules = [{ methods = ["*"] }] },
	{ name = "www-path", host = "www.example.com", path = "/path", rules = [{ methods = ["*"] }] },
	{ name = "api-narrow", host = "api.example.com", path = "/narrow", rules = [{ methods = ["*"] }] },
	{ name = "health", path = "/narrow/up", rules = [{ methods = ["*"], anonymous = true }] },
	{ name = "api-bypass", host = "api.example.com", path = "/bypass", rules = [{ methods = ["*"] }] },
	{ name = "www-bypass", host = "www.example.com", path = "/bypass", bypasses = ["api-bypass"], rules = [{ methods = ["*"], anonymous = true }] },
	{ name = "api-same", host = "api.example.com", path = "/same", upstream = "http://127.0.0.1:3", rules = [{ methods = ["*"], cost = 5 }] },
	{ name = "www-same", host = "www.example.com", path = "/same", upstream = "http://127.0.0.1:3", rules = [{ methods = ["*"] }] },
	{ name = "api-alias", host = "api.example.com", path = "/alias", rules = [{ methods = ["*"] }] },
	{ name = "www-alias", host = "www.example.com", path = "/alias", rules = [{ methods = ["*"] }] }]`

// TestForwardAuth_NoWeakerHost_Long sends requests that pass at the site of their own host, and must not pass at any other.
func TestForwardAuth_NoWeakerHost_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	h := startTwoHosts(t, weakerRoutes, `SLUICE_LIMITS__POLICIES=[{ name = "rate", by = ["key"], limit = 1, window = "1h", routes = ["api-rate"] }]`)
	key := h.Writer.Secret
	weaker := []hostsRequest{
		{path: "/orders"}, {path: "/upstream"}, {path: "/rate", key: key}, {path: "/method", key: key}, {path: "/path", key: key},
		{path: "/narrow/up"}, {path: "/bypass"}, {path: "/same", key: key},
		{path: "/preflight", method: http.MethodOptions, header: map[string]string{"Origin": "https://a.example", "Access-Control-Request-Method": "GET"}},
	}
	for _, proxy := range allSiteProxies {
		for _, name := range []string{"", "localhost", "*", apiHost, wwwHost} {
			t.Run(fmt.Sprintf("%s at %q", proxy.name, name), func(t *testing.T) {
				f := h.start(t, withSite(t, proxy, name), false)
				f.waitForNode(t)
				for _, r := range slices.Concat(weaker, []hostsRequest{{path: "/alias", key: key}}) {
					r.host = wwwHost
					res, reached, err := f.send(t, r)
					passes := name == wwwHost || r.path == "/alias"
					if err != nil || reached != passes || (!passes && !strings.Contains(string(res.Body), "site_mismatch")) {
						t.Errorf("%s: got %v and %v, want it to pass: %t", r.path, res, err, passes)
					}
				}
			})
		}
	}
}

func TestForwardAuth_OneHostNeedsNoSite_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	h := startTwoHosts(t, `SLUICE_ROUTES=[{ name = "paid", host = "api.example.com", path = "/", rules = [{ methods = ["*"] }] }]`, "SLUICE_LIMITS__POLICIES=[]")
	for _, proxy := range allSiteProxies {
		for _, name := range []string{"", "*"} {
			t.Run(fmt.Sprintf("%s at %q", proxy.name, name), func(t *testing.T) { h.start(t, withSite(t, proxy, name), false).wantHonestAPI(t) })
		}
	}
}

// TestForwardAuth_ForgedHeaders_Long puts each proxy behind a balancer that passes all headers on.
func TestForwardAuth_ForgedHeaders_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	h := startTwoHosts(t, "SLUICE_LIMITS__POLICIES=[]", "SLUICE_IDENTITY_HEADERS__USERNAME=X-Tenant", "SLUICE_IDENTITY_HEADERS__EMAIL=X-Auth-Tenant",
		`SLUICE_ROUTES=[{ name = "app", path = "/", rules = [{ methods = ["*"] }] }, { name = "open", path = "/open", rules = [{ methods = ["GET"], anonymous = true }] }]`)
	for _, proxy := range allSiteProxies {
		t.Run(proxy.name, func(t *testing.T) {
			f := h.start(t, site{proxy: proxy, files: harness.TodaysFiles}, true)
			f.wantHonestAPI(t)
			claims := map[string]string{"X-Forwarded-Uri": "/open", "X-Forwarded-Method": "GET"}
			res, reached, err := f.send(t, hostsRequest{host: apiHost, path: "/orders", header: claims})
			if err != nil || reached || res.Status != http.StatusUnauthorized {
				t.Errorf("a stranger who claims another request: got %v and %v, want a 401", res, err)
			}
			for _, name := range []string{"X-Tenant", "X-Auth-Tenant", "X-Forwarded-Host", "X-Forwarded-Site", "X-Forwarded-Uri", "X-Forwarded-Method"} {
				id := harness.Unique("request-")
				res, _, err := f.send(t, hostsRequest{host: apiHost, path: "/orders", key: f.Writer.Secret, header: map[string]string{name: "globex", "X-Test-Id": id}})
				got, reached := f.App.Of(id)
				refused := res.Status == http.StatusBadRequest && strings.HasSuffix(name, "-Tenant")
				if err != nil || reached == refused || (reached && got.Header.Get(name) == "globex") {
					t.Errorf("a forged %s: got %v and %v, and the application got %v", name, res, err, got)
				}
			}
		})
	}
}
