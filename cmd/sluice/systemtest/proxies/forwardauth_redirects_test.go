package proxies

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// standIns returns the URLs of three nodes for a proxy, and counts the checks that reach the one real node behind them. With failing
// set, the first of them hangs up, and the second asks for a retry as a node without a leader does.
func standIns(t *testing.T, node string, failing bool) (urls []string, checks *atomic.Int64) {
	t.Helper()
	target, err := url.Parse(node)
	if err != nil {
		t.Fatal(err)
	}
	checks, relay := new(atomic.Int64), httputil.NewSingleHostReverseProxy(target)
	for i := range 3 {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case failing && i == 0:
				panic(http.ErrAbortHandler)
			case r.URL.Path != "/api/v1/auth/verify":
				relay.ServeHTTP(w, r)
			case failing && i == 1 && r.Header.Get("X-Forwarded-Retry") != "":
				w.Header().Set("X-Accel-Redirect", "@sluice_retry")
				w.WriteHeader(http.StatusMisdirectedRequest)
			default:
				checks.Add(1)
				relay.ServeHTTP(w, r)
			}
		}))
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	return urls, checks
}

// redirector starts an application that asks the proxy to fetch the response from /app/end, and returns its address.
func redirector(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Accel-Redirect", "/app/end")
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// nginxRedirects are the ways from one location to another. Each ends at the application, in @app or in the site's own location.
var nginxRedirects = map[string]string{
	"try_files":        "try_files $uri /app/end;",
	"named":            "try_files $uri @app;",
	"index":            "index /app/end;",
	"error_page":       "error_page 404 = /app/end;",
	"error_page-named": "error_page 404 = @app;",
	"rewrite":          "rewrite ^ /app/end last;",
	"accel":            "proxy_pass http://REDIRECTOR;",
	"twice":            "try_files $uri /app/sluice/try_files/;",
	"refusal":          "error_page 401 403 404 500 = @app;",
}

// nginxGuards are what the first location may have. /_other is a check that is not Sluice's, and that admits everybody.
var nginxGuards = map[string]string{
	"sluice": "INCLUDE", "inherited": "", "off": "auth_request off;", "other": "auth_request /_other; auth_request_set $other 1;",
}

// inheritingLocations let the other check fill Sluice's variables: before Sluice's check, and after its refusal.
const inheritingLocations = `
location /app/outer/ { error_page 401 = /app/outer/inner; INCLUDE
	location /app/outer/inner { auth_request /_other; try_files $uri @app; }
}
`

// includeLocation returns the directive that includes the checkout's nginx-location.conf.
func includeLocation(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(harness.Repository, "deploy/forward-auth/nginx-location.conf"))
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("include %q;", path)
}

// redirectingLocations returns a location /app/GUARD/REDIRECT/ for each combination, and their paths.
func redirectingLocations(t *testing.T) (locations string, paths []string) {
	t.Helper()
	locations = "location @app { INCLUDE proxy_pass http://127.0.0.1:9000; }\nlocation = /_other { proxy_pass http://OTHER; }\n"
	locations += inheritingLocations
	for guard, guarding := range nginxGuards {
		for redirect, redirecting := range nginxRedirects {
			path := "/app/" + guard + "/" + redirect + "/"
			locations += fmt.Sprintf("location %s { root %q; %s %s }\n", path, t.TempDir(), redirecting, guarding)
			paths = append(paths, path)
		}
	}
	other := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Auth-Owner", "spoofed") }))
	return strings.NewReplacer(
		"INCLUDE", includeLocation(t), "REDIRECTOR", redirector(t), "OTHER", other.Listener.Addr().String(),
	).Replace(locations), paths
}

// nginxFiles returns both forms of the shipped configuration, with more text before "location /".
func nginxFiles(t *testing.T, more string) map[string]string {
	t.Helper()
	edit := strings.NewReplacer("location / {", more+"location / {", "include nginx-location.conf;", includeLocation(t))
	return map[string]string{
		"nginx site": edit.Replace(harness.AroundSite("/tmp/sluice-nginx", harness.ManualSite(t))),
		"nginx.conf": edit.Replace(harness.RepositoryFile(t, "deploy/forward-auth/nginx.conf")),
	}
}

// counted is a proxy whose checks are counted.
type counted struct {
	*harness.Front
	checks *atomic.Int64
}

// startCounted runs a proxy with the text of a configuration file.
func startCounted(t *testing.T, p *harness.Protected, file, text string, failing bool) counted {
	t.Helper()
	config, command := p.AuthConfig(file), harness.NginxCommand
	program := "nginx"
	if file == "Caddyfile" {
		command, program = harness.CaddyCommand, "caddy"
	}
	nodes, checks := standIns(t, p.Cluster.URLs[0], failing)
	config.Text, config.Nodes = text, nodes
	url := p.Started(t, program, harness.RunProxy(t, config, command(harness.NeedProgram(t, program))))
	return counted{&harness.Front{Protected: p, URL: url, Client: "127.0.7.1"}, checks}
}

// once sends a request with forged headers, and wants exactly one check of it.
func (c counted) once(t *testing.T, path, key string) (harness.Response, harness.Seen, bool) {
	t.Helper()
	before := c.checks.Load()
	res, s, reached := c.Get(t, c.Client, harness.Request{Method: "GET", Path: path, Key: key, Header: forgedHeaders()})
	if n := c.checks.Load() - before; n != 1 {
		t.Errorf("%s: %d checks, want 1; got %v", path, n, res)
	}
	return res, s, reached
}

// wantOneCheckEach sends admitted and refused requests to each path. Those with a good key must reach the application as that key's.
func (c counted) wantOneCheckEach(t *testing.T, paths []string) {
	t.Helper()
	key, spent := limitedKey(t, c.Front.Protected, len(paths)), limitedKey(t, c.Front.Protected, 1)
	unscoped := c.Owner.NewKey(t, c.Cluster.URLs[0], 0, "events:read")
	c.once(t, "/app/end", spent.Secret)
	for _, path := range paths {
		res, s, _ := c.once(t, path, key.Secret)
		if res.Status != http.StatusOK || s.Times != 1 || s.Header.Get("X-Auth-Key") != key.ID || s.Header.Get("X-Real-IP") != c.Client {
			t.Errorf("%s: got %v, and the application got %+v", path, res, s)
		}
		for _, refused := range []string{"", c.Revoked.Secret, spent.Secret, unscoped.Secret} {
			if res, _, reached := c.once(t, path, refused); reached || res.Status < http.StatusBadRequest {
				t.Errorf("%s: a request that Sluice refuses got %v", path, res)
			}
		}
	}
	if res, _, _ := c.once(t, "/app/end", key.Secret); res.Status != http.StatusTooManyRequests {
		t.Errorf("after as many requests as its limit, the key got %v", res)
	}
	for _, problem := range complaintsOf(c.App) {
		t.Errorf("the application got what it never may: %s", problem)
	}
}

// TestForwardAuth_NginxRedirects_Long wants one check for each request, whichever way nginx takes to the application.
func TestForwardAuth_NginxRedirects_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startProtectedNode(t)
	locations, paths := redirectingLocations(t)
	for name, text := range nginxFiles(t, locations) {
		for _, failing := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, failing nodes %t", name, failing), func(t *testing.T) {
				c := startCounted(t, p, "nginx.conf", text, failing)
				c.wantOneCheckEach(t, paths)
				for _, path := range []string{"/app/outer/inner", "/app/outer/"} {
					if res, s, reached := c.Get(t, c.Client, harness.Request{Method: "GET", Path: path}); reached {
						t.Errorf("%s: another check's result counts as Sluice's: got %v, and the application got %+v", path, res, s)
					}
				}
			})
		}
	}
	t.Run("nginx.conf protects a location without the include", func(t *testing.T) {
		const bare = "location /app/bare { try_files $uri @bare; }\nlocation @bare { proxy_pass http://app; }\n"
		startCounted(t, p, "nginx.conf", nginxFiles(t, bare)["nginx.conf"], false).wantOneCheckEach(t, []string{"/app/bare"})
	})
}

// TestForwardAuth_CaddyRedirects_Long does the same with Caddy's rewrites and error routes.
func TestForwardAuth_CaddyRedirects_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startProtectedNode(t)
	const ownErrors, ownLines = "# Your handle_errors blocks go here.", "# Your own lines go here."
	text := strings.NewReplacer(ownErrors, `
		rewrite /app/outside /app/end
		handle_errors {
			reverse_proxy 127.0.0.1:9000
		}`, ownLines, `
		rewrite /app/early /app/end
		route {
			rewrite /app/rewrite /app/end
			route /app/try_files {
				try_files {path} /app/end
			}
			error /app/error 404
			reverse_proxy /app/accel `+redirector(t)+` {
				@accel header X-Accel-Redirect *
				handle_response @accel {
					rewrite * {rp.header.X-Accel-Redirect}
					reverse_proxy 127.0.0.1:9000
				}
			}
		}
		#`,
	).Replace(harness.RepositoryFile(t, "deploy/forward-auth/Caddyfile"))
	var c counted
	for _, failing := range []bool{true, false} {
		c = startCounted(t, p, "Caddyfile", text, failing)
		c.wantOneCheckEach(t, []string{"/app/early", "/app/rewrite", "/app/try_files", "/app/error", "/app/accel"})
		// This rewrite runs before the check, so it could have read the forged headers.
		if res, _, reached := c.once(t, "/app/outside", p.Reader.Secret); reached || res.Status != http.StatusBadRequest {
			t.Errorf("a forged identity before a rewrite: got %v, want 400", res)
		}
		if _, s := c.Want(t, harness.Request{Method: "GET", Path: "/app/outside", Key: p.Reader.Secret}, http.StatusOK); s.URI != "/app/end" {
			t.Errorf("the application got %q, want /app/end", s.URI)
		}
	}
	p.Cluster.Stop()
	res, s, reached := c.Get(t, c.Client, harness.Request{Method: "GET", Path: "/app/error", Key: p.Reader.Secret, Header: forgedHeaders()})
	if reached || res.Status < http.StatusInternalServerError {
		t.Errorf("without a node: got %v, and the error route got %+v", res, s)
	}
}
