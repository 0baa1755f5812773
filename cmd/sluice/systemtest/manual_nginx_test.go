package systemtest

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// manualSite returns oneNodeSite for a cluster of three.
func manualSite(t *testing.T) string {
	t.Helper()
	return forThreeNodes(oneNodeSite(t))
}

// forThreeNodes gives each node a line, as the page says.
func forThreeNodes(site string) string {
	return regexp.MustCompile(`(.*:)8080(.*\n)`).ReplaceAllString(site, "${1}8080${2}${1}8081${2}${1}8082${2}")
}

// oneNodeSite returns the site of docs/protect/nginx.md. It includes the files of the checkout in place of the installed ones.
func oneNodeSite(t *testing.T) string {
	t.Helper()
	examples, err := filepath.Abs(filepath.Join(repository, "deploy"))
	if err != nil {
		t.Fatal(err)
	}
	site := todaysFiles.guideSite(t)
	return regexp.MustCompile(`/usr/share/sluice/examples([^;]+)`).ReplaceAllString(site, `"`+examples+`$1"`)
}

// TestManual_NginxIncludesAreComplete notices a header or a refusal that was added only to the full configuration.
func TestManual_NginxIncludesAreComplete(t *testing.T) {
	t.Parallel()
	const prefix = "deploy/forward-auth/nginx"
	includes := repositoryFile(t, prefix+"-server.conf") + repositoryFile(t, prefix+"-location.conf")
	directives := regexp.MustCompile(`(?:auth_request_set |add_header |proxy_set_header X-|set \$sluice_grpc|return \d).*;`)
	for _, directive := range directives.FindAllString(repositoryFile(t, prefix+".conf"), -1) {
		if !strings.Contains(includes, directive) {
			t.Errorf("the include files lack: %s", directive)
		}
	}
}

// TestManual_NginxProtocolsAgree notices a header that is replaced for proxy_pass, but not for another protocol.
func TestManual_NginxProtocolsAgree(t *testing.T) {
	t.Parallel()
	file := regexp.MustCompile(` +`).ReplaceAllString(repositoryFile(t, "deploy/forward-auth/nginx-location.conf"), " ")
	for _, header := range regexp.MustCompile(`(?m)^proxy_set_header (\S+) (\S+);`).FindAllStringSubmatch(file, -1) {
		name, value := header[1], header[2]
		variable := "HTTP_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		starts := []string{"fastcgi_param " + variable, "uwsgi_param " + variable, "scgi_param " + variable}
		if name != "Host" {
			starts = append(starts, "grpc_set_header "+name)
		}
		for _, start := range starts {
			if !strings.Contains(file, "\n"+start+" "+value) {
				t.Errorf("nginx-location.conf lacks: %s %s", start, value)
			}
		}
	}
}

// aroundSite adds what a distribution's nginx.conf has around a site. nginx writes to dir.
func aroundSite(dir, site string) string {
	return "events {}\npid " + dir + "/pid;\nhttp {\n access_log off; client_body_temp_path " + dir + "; proxy_temp_path " + dir + "; fastcgi_temp_path " + dir +
		"; uwsgi_temp_path " + dir + "; scgi_temp_path " + dir + ";\n" + site + "}\n"
}

// startSite runs nginx with a site, and returns its URL.
func startSite(t *testing.T, p *protected, site string) string {
	t.Helper()
	around := aroundSite(t.TempDir(), site)
	url := runProxy(t, proxyConfig{text: around, example: "nginx.conf", nodes: p.cluster.urls, replace: []string{"127.0.0.1:9000", p.app.address}}, nginxCommand(needProgram(t, "nginx")))
	waitListening(t, url)
	return url
}

// waitListening waits until a program accepts connections at url, and returns its address.
func waitListening(t *testing.T, url string) string {
	t.Helper()
	address := strings.TrimPrefix(url, "http://")
	eventually(t, readyWithin, "a program listens at "+address, func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	return address
}

// TestManual_NginxSite_Long moves a site behind Sluice with what proxies.md, nginx.md and probe.md say, and nothing else.
func TestManual_NginxSite_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"nginx", "bash", "curl", "jq"} {
		needProgram(t, program)
	}
	c := startReadersNode(t, "SLUICE_AUTH__REGISTRATION=open") // a user's token must pass the site too
	commands := readPage(t, "docs/protect/proxies.md").commands(t)
	earlier := readPage(t, "docs/start/one-node.md").commands(t) // the page adds to that settings file
	c.follow(t, append([]shownCommand{earlier[commandWith(t, earlier, "# settings.toml")]}, commands...))
	p := &protected{cluster: c.cluster, app: startApp(t), owner: register(t, c.urls[0])}
	url := startSite(t, p, oneNodeSite(t))
	c.follow(t, commandsWithMocks(t, "docs/protect/probe.md", map[string]string{"http://127.0.0.1:8000": url}))
	f := &front{protected: p, url: url, client: "127.0.9.1"}
	spoofed := map[string]string{"X-Auth-Method": "spoofed", "X-Auth-User": "spoofed", "X-Auth-Organization": "spoofed", "X-Auth-Key": "spoofed", "X-Auth-Scopes": "spoofed", "X-Auth-Issuer": "spoofed",
		"X-Auth-Owner": "spoofed", "X-Auth-Metadata": "spoofed", "X-Auth-Email": "spoofed", "X-Auth-Client": "spoofed", "X-Rewrite-Url": "spoofed",
		"X-Original-URL": "http://x/", "X-Original-Method": "GET", "X-Forwarded-For": "192.0.2.1"}
	roomInMinute(t, readyWithin/2)
	for n := range 12 {
		res, s, reached := f.get(t, f.client, request{method: "GET", path: "/open/shop?page=2", header: spoofed})
		want := http.StatusOK
		if n >= 10 {
			want = http.StatusTooManyRequests
		}
		switch {
		case res.status != want:
			t.Errorf("anonymous request %d: response is %v, want status %d", n+1, res, want)
		case reached != (want == 200):
			t.Errorf("anonymous request %d: reached is %v, want %v", n+1, reached, want == 200)
		case want == 429 && res.header.Get("Retry-After") == "":
			t.Errorf("anonymous request %d: got no Retry-After, want one", n+1)
		case reached && s.header.Get("X-Auth-Method") != "anonymous":
			t.Errorf("anonymous request %d: X-Auth-Method is %q, want anonymous", n+1, s.header.Get("X-Auth-Method"))
		}
		for _, name := range identityHeaders {
			if s.header.Get(name) == "spoofed" {
				t.Errorf("the application believes %s: spoofed", name)
			}
		}
	}
	refused := func(r request, client string, status int, code string, headers ...string) {
		t.Helper()
		res, _, reached := f.get(t, client, r)
		if res.status != status || reached || res.header.Get("Content-Type") != "application/problem+json" || res.field(t, "code") != code {
			t.Errorf("%s %s: got %v, want %d %s", r.method, r.path, res, status, code)
		}
		for _, name := range headers {
			if res.header.Get(name) == "" {
				t.Errorf("%d %s without %s", status, code, name)
			}
		}
	}
	refused(request{method: "GET", path: "/open"}, f.client, 429, "rate_limit_exceeded", "Retry-After")
	key := p.owner.newKey(t, c.urls[0], 3, "*")
	refused(request{method: "GET", path: "/open", key: key.secret, token: p.owner.token}, "127.0.9.3", 400, "invalid_request")
	refused(request{method: "GET", path: "/open", key: key.secret + "x"}, "127.0.9.3", 401, "invalid_credential", "WWW-Authenticate")
	res, s, _ := f.get(t, "127.0.9.2", request{method: "POST", path: "/open/cart", key: key.secret, raw: "a body"})
	if res.status != 200 || s.header.Get("X-Auth-Key") != key.id || s.header.Get("X-Auth-Organization") != p.owner.organization || s.body != 6 {
		t.Errorf("with a key: %v, %+v", res, s)
	}
	if s.header.Get("X-API-Key") != "" {
		t.Error("the application got the customer's key")
	}
	if id := res.header.Get("X-Request-Id"); id == "" || id != s.header.Get("X-Request-Id") || res.header.Get("X-RateLimit-Limit") != "3" {
		t.Errorf("the client lacks the request id or its limit: %v", res.header)
	}
	if res, s, _ := f.get(t, "127.0.9.2", request{method: "GET", path: "/open", token: p.owner.token}); res.status != 200 || s.header.Get("X-Auth-User") != p.owner.userID {
		t.Errorf("with a token: %v, %+v", res, s)
	}
	for _, r := range []request{{method: "GET", path: "/open", key: key.secret + "x"}, {method: "GET", path: "/open", token: "e30.e30.x"}} {
		if res, _, reached := f.get(t, "127.0.9.2", r); res.status != 401 || reached || !strings.HasPrefix(res.header.Get("WWW-Authenticate"), "Bearer ") {
			t.Errorf("with a credential that is none: %v", res)
		}
	}
	if res, _, reached := f.get(t, "127.0.9.2", request{method: "GET", path: "/open/%2e%2e/x", key: key.secret}); res.status != 403 || reached {
		t.Errorf("a path that is not canonical: %v", res)
	}
}

// gatewaySites runs the sites of docs/protect/proxies.md that pass requests to a node's gateway, and returns their URLs by the proxy's name.
func gatewaySites(t *testing.T, node string) map[string]string {
	t.Helper()
	page, nodes := readPage(t, "docs/protect/proxies.md"), []string{node}
	nginx := proxyConfig{example: "nginx.conf", nodes: nodes, text: aroundSite(t.TempDir(), page.blocks("nginx")[0].text)}
	caddy := proxyConfig{example: "Caddyfile", nodes: nodes, text: "{\nadmin off\n}\n" + page.blocks("caddyfile")[0].text}
	urls := map[string]string{
		"nginx": runProxy(t, nginx, nginxCommand(needProgram(t, "nginx"))),
		"Caddy": runProxy(t, caddy, caddyCommand(needProgram(t, "caddy"))),
	}
	for _, url := range urls {
		waitListening(t, url)
	}
	return urls
}

// TestManual_ProxyBeforeGateway_Long follows "In front of the gateway".
func TestManual_ProxyBeforeGateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	app := startApp(t)
	routes := fmt.Sprintf(`SLUICE_ROUTES=[{ name = "app", path = "/app", upstream = "http://%s", rules = [{ methods = ["*"] }] }]`, app.address)
	p := protect(t, startCluster(t, options{nodes: 1, variables: []string{routes, "SLUICE_TRUSTED_PROXIES=" + proxyAddress}}))
	p.app = app
	forged := map[string]string{"X-Auth-User": "spoofed", "X-Forwarded-Host": "spoofed", "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1"}
	for name, url := range gatewaySites(t, p.cluster.urls[0]) {
		f := &front{protected: p, url: url, client: "127.0.9.4"}
		f.want(t, request{method: "GET", path: "/app", header: forged}, http.StatusUnauthorized)
		_, s := f.want(t, request{method: "POST", path: "/app", key: p.writer.secret, header: forged}, http.StatusOK)
		for header, want := range map[string]string{
			"X-Auth-Key": p.writer.id, "X-Auth-User": "", "X-Real-IP": f.client, "X-Forwarded-Proto": "http", "X-Forwarded-Host": strings.TrimPrefix(url, "http://"),
		} {
			if got := s.header.Get(header); got != want {
				t.Errorf("behind %s, %s is %q, want %q", name, header, got, want)
			}
		}
	}
}
