package applications

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startVarnish starts Varnish with its defaults, and returns its URL. It caches what has no Cache-Control.
func startVarnish(t *testing.T, backend string) string {
	t.Helper()
	varnishd := harness.NeedProgram(t, "varnishd")
	front := harness.RunProxy(t, harness.ProxyConfig{Example: "address", Text: "127.0.0.1:8000"}, func(dir, address string) *exec.Cmd {
		// Without a jail, because Varnish's own user may not enter the test's directory.
		return exec.Command(varnishd, "-j", "none", "-F", "-n", dir, "-T", "none",
			"-a", string(harness.ReadFile(t, address)), "-b", strings.TrimPrefix(backend, "http://"))
	})
	harness.Eventually(t, 6*harness.ReadyWithin, "Varnish has compiled its rules", func() error {
		_, err := callPublic(t.Context(), "GET", front+"/readyz", "", "")
		return err
	})
	return front
}

// showOwner responds with the caller's owner, and with the headers that the query names.
func showOwner(w http.ResponseWriter, r *http.Request) {
	for name, values := range r.URL.Query() {
		w.Header()[name] = values
	}
	io.WriteString(w, r.Header.Get("X-Auth-Owner"))
}

// startProducts starts a node with the guide's route for /products, which strangers may read. It returns the keys by their owners.
func startProducts(t *testing.T, upstream string) (*harness.Cluster, map[string]string) {
	t.Helper()
	c := harness.StartInFrontOf(t, upstream, "")
	routes := harness.FirstSettings(t, upstream) + harness.SettingsOfGuide(t, "docs/protect/routes.md", "products:write")
	c.ApplySettings(t, routes+"\n[limits.anonymous]\nlimit = 1000\n\n[limits.api_key]\nlimit = 1000\n")
	return c, map[string]string{"acme": c.CreateKey(t, "first", "--owner", "acme"), "globex": c.CreateKey(t, "second", "--owner", "globex")}
}

// wantOwnResponses lets a stranger and two customers call twice in every order, each order with a new URL. The application sends the
// headers in says. The route of /me refuses the stranger.
func wantOwnResponses(t *testing.T, front string, keys map[string]string, says url.Values) {
	t.Helper()
	owners := []string{"", "acme", "globex"}
	for i, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		for _, path := range []string{"/products", "/me"} {
			target := fmt.Sprintf("%s/%d?%s", path, i, says.Encode())
			for call := range 2 * len(order) {
				owner := owners[order[call%len(order)]]
				if owner == "" && path == "/me" {
					harness.Must(t, front, harness.Request{Path: target}, http.StatusUnauthorized)
				} else if res := harness.Must(t, front, harness.Request{Path: target, Key: keys[owner]}, http.StatusOK); string(res.Body) != owner {
					t.Fatalf("%s, call %d: %q got the response of %q", target, call, owner, res.Body)
				}
			}
		}
	}
}

func TestApplications_Varnish_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c, keys := startProducts(t, harness.Serve(t, http.HandlerFunc(showOwner)).URL)
	front := startVarnish(t, c.URLs[0])
	const esi = `content="ESI/1.0"` // beside it, Varnish ignores Cache-Control: private
	for _, says := range []url.Values{
		{},
		{"Cache-Control": {"max-age=60"}, "Vary": {"Accept-Language"}},
		{"Surrogate-Control": {esi}},
		{"Surrogate-Control": {esi}, "Cache-Control": {"private, max-age=60"}, "Vary": {"Accept-Language", "Accept"}},
	} {
		wantOwnResponses(t, front, keys, says)
	}

	// Varnish removes Upgrade, so a WebSocket's handshake arrives as a plain request with a key.
	page := "/me?" + url.Values{"Surrogate-Control": {esi}}.Encode()
	harness.Must(t, front, harness.Request{Path: page, Header: map[string]string{"Sec-WebSocket-Protocol": "sluice, sluice.token." + keys["acme"]}}, http.StatusOK)
	harness.Must(t, front, harness.Request{Path: page}, http.StatusUnauthorized)

	// This also shows that Varnish caches at all.
	harness.Must(t, front, harness.Request{Path: "/prices?Cache-Control=public", Key: keys["acme"]}, http.StatusOK)
	harness.Must(t, front, harness.Request{Path: "/prices?Cache-Control=public"}, http.StatusOK)
}

// TestApplications_VarnishBehind_Long tries the cures that the guide names for a cache between Sluice and the application.
func TestApplications_VarnishBehind_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const vary = "X-Auth-Key, X-Auth-User, X-Auth-Organization, X-Auth-Issuer"
	if !strings.Contains(harness.RepositoryFile(t, "docs/protect/gateway.md"), "`Vary: "+vary+"`") {
		t.Fatalf("the guide does not name Vary: %s", vary)
	}
	c, keys := startProducts(t, startVarnish(t, harness.Serve(t, http.HandlerFunc(showOwner)).URL))
	wantOwnResponses(t, c.URLs[0], keys, url.Values{"Cache-Control": {"private"}})
	wantOwnResponses(t, c.URLs[0], keys, url.Values{"Vary": {vary}})

	harness.Must(t, c.URLs[0], harness.Request{Path: "/me", Key: keys["acme"]}, http.StatusOK)
	if res := harness.Must(t, c.URLs[0], harness.Request{Path: "/me", Key: keys["globex"]}, http.StatusOK); string(res.Body) != "acme" {
		t.Errorf("without a cure, globex got the response of %q, want that of acme, as the guide warns", res.Body)
	}
}
