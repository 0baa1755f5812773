package proxies

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// probedFiles are the root of the sites below. index.php ignores the method, and finds its route as Laravel does.
var probedFiles = map[string]string{
	"index.php": `<?php $path = preg_replace('~^/index\.php~', '', strtok($_SERVER['REQUEST_URI'], '?'));
		if ($path == '/api/orders') { echo '{"orders":[7]}'; } else { http_response_code(404); echo 'not found'; }`,
	"page.php":              `<html><link href="<?= $_SERVER['REQUEST_URI'] ?>"><script nonce="<?= base64_encode(random_bytes(16)) ?>"></script>`,
	"index.html":            `<html><div id="app"></div>`,
	"cache/api/orders.html": `<html>order 7`,
}

// probedNode is a node from `sluice init` with the default limits. Only /api and /v1 need a key, and only /v1 is a gateway route.
type probedNode struct {
	*harness.Protected
	words *strings.Replacer
}

// startProbedNode starts the node and PHP. The probe connects from 127.0.0.1, and nginx from 127.0.0.2.
func startProbedNode(t *testing.T, trusted string) probedNode {
	t.Helper()
	root, app := t.TempDir(), harness.StartApp(t)
	if err := os.MkdirAll(filepath.Join(root, "cache/api"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range probedFiles {
		harness.WriteExample(t, filepath.Join(root, name), text)
	}
	pool := "[global]\nerror_log = " + root + "/log\n[app]\nlisten = 127.0.0.1:8000\npm = static\npm.max_children = 1\n"
	php := harness.StartServer(t, pool, needPHP(t), "--nodaemonize", "--allow-to-run-as-root", "--no-php-ini", "--fpm-config")
	c := harness.StartInitCluster(t, 1, "SLUICE_TRUSTED_PROXIES="+trusted, fmt.Sprintf(`SLUICE_ROUTES=[
		{ name = "pages", path = "/", rules = [{ methods = ["*"], anonymous = true }] },
		{ name = "api", path = "/api", rules = [{ methods = ["*"] }] },
		{ name = "cors", path = "/api/cors", forward_preflights = true, rules = [{ methods = ["*"] }] },
		{ name = "v1", path = "/v1", upstream = "http://%s", rules = [{ methods = ["*"] }] }]`, app.Address))
	toPHP := "include /etc/nginx/fastcgi_params; fastcgi_param SCRIPT_FILENAME $document_root$uri; fastcgi_pass " + php + ";"
	return probedNode{&harness.Protected{Cluster: c, App: app, Reader: harness.ProbeKey(t, c)}, strings.NewReplacer(
		"ROOT", root,
		"UNCHECKED_PHP", toPHP,
		"PHP", "INCLUDE "+toPHP,
	)}
}

// site runs the guide's site with these lines. Their location for "^/" goes before the guide's location.
func (p probedNode) site(t *testing.T, lines string) string {
	t.Helper()
	own := siteLines{text: p.words.Replace("root ROOT; proxy_bind 127.0.0.2; " + lines)}
	return site{proxy: nginxSite, files: harness.TodaysFiles, lines: own, place: belowSluice}.start(t, p.Protected)
}

// wantNoProbeWarning fails if the probe has made the node suspect a wrong setting.
func wantNoProbeWarning(t *testing.T, c *harness.Cluster) {
	t.Helper()
	ready := harness.Must(t, c.URLs[0], harness.Request{Path: "/readyz?verbose"}, http.StatusOK)
	got := c.Operate(t, 1, "cluster", "status") + string(ready.Body)
	for _, setting := range []string{"trusted_proxies", "forward_preflights"} {
		if strings.Contains(got, setting) {
			t.Errorf("got %s, want nothing about %s", got, setting)
		}
	}
}

const (
	laravelLines = `location = /index.php { PHP } location ~ ^/ { try_files $uri /index.php?$query_string; }`
	onlyHost     = `location /v1 { proxy_set_header Host $host; proxy_pass http://127.0.0.1:8080; }`
	namesClient  = `proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;`
	incomplete   = "The probe is incomplete"
)

// TestProbe_PublishedSites_Long probes sites as their applications' manuals have them, and then with the probe's cures.
func TestProbe_PublishedSites_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startProbedNode(t, "127.0.0.2")
	const (
		noIndex   = `location ^~ /index.php/ { return 404; }`
		pageCache = noIndex + `set $stored $uri; if ($query_string != "") { set $stored /none; }
			location = /index.php { PHP } location ~ ^/ { %s try_files /cache$stored.html /index.php?$args; }`
		api         = `location ^~ /api { INCLUDE proxy_pass http://APP; }`
		belowScript = `location ^~ /index.php/ { try_files /index.php =404; %s }`
	)
	for _, tt := range []struct{ name, lines, path, codes string }{
		{"Laravel", laravelLines, "/api/orders", ""},
		{"a script's own location", fmt.Sprintf(belowScript, "UNCHECKED_PHP") + laravelLines, "/api/orders", "open_below_index_php"},
		{"a script's own location, checked", fmt.Sprintf(belowScript, "PHP") + laravelLines, "/api/orders", ""},
		{"a script's own location, refused", noIndex + laravelLines, "/api/orders", ""},
		{"a public page", laravelLines, "/about", ""},
		{"WordPress", fmt.Sprintf(pageCache, ""), "/api/orders", "open_without_marker"},
		{"WordPress, cured", fmt.Sprintf(pageCache, "INCLUDE"), "/api/orders", ""},
		{"Grafana", onlyHost, "/v1/orders", "forged_address"},
		{"Grafana, cured", strings.Replace(onlyHost, "{", "{ "+namesClient, 1), "/v1/orders", ""},
		{"Grafana, untrusted", strings.Replace(onlyHost, "{", "{ proxy_bind 127.0.0.3;", 1), "/v1/orders", "untrusted_proxy"},
		{"a prefix for the gateway", "location /shop/ { " + namesClient + " proxy_pass http://127.0.0.1:8080/v1/; }", "/shop/orders", ""},
		{"a single-page app", api + `location ~ ^/ { try_files $uri /index.html; }`, "/api/orders", ""},
		{"a page with a nonce and its path", api + `location = /page.php { PHP } location ~ ^/ { try_files $uri /page.php; }`, "/api/orders", ""},
		{"a handler that ignores the method", "", "/api/cors", "open_to_preflight"},
		{"a response to OPTIONS", `if ($request_method = OPTIONS) { return 204; }`, "/api/cors", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p.Cluster.Operate(t, 1, "limits", "reset", "127.0.0.1", "--yes")
			url := p.site(t, tt.lines)
			if got := p.WantProbe(t, tt.codes, url+tt.path); strings.Contains(got, incomplete) {
				t.Errorf("got %s, want a complete probe", got)
			}
		})
	}
	wantNoProbeWarning(t, p.Cluster)
}

// TestProbe_Doubts_Long probes open sites about which the probe cannot be sure.
func TestProbe_Doubts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startProbedNode(t, "127.0.0.0/8")
	wantNote := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want the note %q", got, want)
		}
	}
	url := p.site(t, onlyHost+"location /index.php { return 404; }")
	wantNote(p.Cluster.Operate(t, 1, "probe", url+"/api/cors"), "A CORS preflight without a key gets a body")
	wantNote(p.WantProbe(t, "", url+"/v1/orders"), "own address is in trusted_proxies")

	url = p.site(t, laravelLines)
	urls := []string{url + "/orders"}
	for n := range 20 { // these use up the limit, and so the public route refuses requests as if it needed a key
		urls = append(urls, fmt.Sprint(url, "/orders/", n))
	}
	wantNote(p.WantProbe(t, "", urls...), incomplete+": a limit")
	if got := p.Cluster.Operate(t, 1, "probe", urls[0]); strings.Contains(got, "found nothing") {
		t.Errorf("got %s, want no all-clear while the limit is used up", got)
	}
	wantNoProbeWarning(t, p.Cluster)
}

// TestProbe_NewNode_Long probes a node from `sluice init` far beyond its limit for requests without a key.
func TestProbe_NewNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1)
	p, url := &harness.Protected{Cluster: c, Reader: harness.ProbeKey(t, c)}, c.URLs[0]
	for range 3 {
		if got := p.WantProbe(t, "", url, url+"/orders", url+"/orders/7"); strings.Contains(got, incomplete) {
			t.Errorf("got %s, want a complete probe", got)
		}
	}
	wantNoProbeWarning(t, c)
}
