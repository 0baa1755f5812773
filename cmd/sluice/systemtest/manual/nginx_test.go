package manual

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestManual_NginxIncludesAreComplete notices a header or a refusal that was added only to the full configuration.
func TestManual_NginxIncludesAreComplete(t *testing.T) {
	t.Parallel()
	const prefix = "deploy/forward-auth/nginx"
	includes := harness.RepositoryFile(t, prefix+"-server.conf") + harness.RepositoryFile(t, prefix+"-location.conf")
	includes = strings.ReplaceAll(includes, "$sluice_named;", "$sluice_site;") // they first translate the names that a server can have
	directives := regexp.MustCompile(`(?:auth_request_set |add_header |proxy_set_header X-|set \$sluice_grpc|return \d).*;`)
	for _, directive := range directives.FindAllString(harness.RepositoryFile(t, prefix+".conf"), -1) {
		if !strings.Contains(includes, directive) {
			t.Errorf("the include files lack: %s", directive)
		}
	}
}

// TestManual_NginxProtocolsAgree notices a header that is replaced for proxy_pass, but not for another protocol.
func TestManual_NginxProtocolsAgree(t *testing.T) {
	t.Parallel()
	file := regexp.MustCompile(` +`).ReplaceAllString(harness.RepositoryFile(t, "deploy/forward-auth/nginx-location.conf"), " ")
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

// TestManual_NginxSite_Long moves a site behind Sluice with what proxies.md, nginx.md and probe.md say, and nothing else.
func TestManual_NginxSite_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, program := range []string{"nginx", "bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	c := harness.StartReadersNode(t, "SLUICE_AUTH__REGISTRATION=open") // a user's token must pass the site too
	commands := harness.ReadPage(t, "docs/protect/proxies.md").Commands(t)
	earlier := harness.ReadPage(t, "docs/start/one-node.md").Commands(t) // the page adds to that settings file
	c.Follow(t, append([]harness.ShownCommand{earlier[commandWith(t, earlier, "# settings.toml")]}, commands...))
	p := &harness.Protected{Cluster: c.Cluster, App: harness.StartApp(t), Owner: harness.Register(t, c.URLs[0])}
	c.Follow(t, []harness.ShownCommand{{Command: "sluice org set-seller " + p.Owner.Organization + " >/dev/null\n"}}) // the guide's rules have no scopes
	url := harness.StartSite(t, p, harness.OneNodeSite(t))
	c.Follow(t, commandsWithMocks(t, "docs/protect/probe.md", map[string]string{"http://127.0.0.1:8000": url}))
	f := &harness.Front{Protected: p, URL: url, Client: "127.0.9.1"}
	spoofed := map[string]string{"X-Auth-Method": "spoofed", "X-Auth-User": "spoofed", "X-Auth-Organization": "spoofed", "X-Auth-Key": "spoofed", "X-Auth-Scopes": "spoofed", "X-Auth-Issuer": "spoofed",
		"X-Auth-Owner": "spoofed", "X-Auth-Metadata": "spoofed", "X-Auth-Email": "spoofed", "X-Auth-Client": "spoofed", "X-Rewrite-Url": "spoofed",
		"X-Original-URL": "http://x/", "X-Original-Method": "GET", "X-Forwarded-For": "192.0.2.1"}
	harness.RoomInMinute(t, harness.ReadyWithin/2)
	for n := range 12 {
		res, s, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/open/shop?page=2", Header: spoofed})
		want := http.StatusOK
		if n >= 10 {
			want = http.StatusTooManyRequests
		}
		switch {
		case res.Status != want:
			t.Errorf("anonymous request %d: response is %v, want status %d", n+1, res, want)
		case reached != (want == 200):
			t.Errorf("anonymous request %d: reached is %v, want %v", n+1, reached, want == 200)
		case want == 429 && res.Header.Get("Retry-After") == "":
			t.Errorf("anonymous request %d: got no Retry-After, want one", n+1)
		case reached && s.Header.Get("X-Auth-Method") != "anonymous":
			t.Errorf("anonymous request %d: X-Auth-Method is %q, want anonymous", n+1, s.Header.Get("X-Auth-Method"))
		}
		for _, name := range harness.IdentityHeaders {
			if s.Header.Get(name) == "spoofed" {
				t.Errorf("the application believes %s: spoofed", name)
			}
		}
	}
	refused := func(r harness.Request, client string, status int, code string, headers ...string) {
		t.Helper()
		res, _, reached := f.Get(t, client, r)
		if res.Status != status || reached || res.Header.Get("Content-Type") != "application/problem+json" || res.Field(t, "code") != code {
			t.Errorf("%s %s: got %v, want %d %s", r.Method, r.Path, res, status, code)
		}
		for _, name := range headers {
			if res.Header.Get(name) == "" {
				t.Errorf("%d %s without %s", status, code, name)
			}
		}
	}
	refused(harness.Request{Method: "GET", Path: "/open"}, f.Client, 429, "rate_limit_exceeded", "Retry-After")
	key := p.Owner.NewKey(t, c.URLs[0], 3, "*")
	refused(harness.Request{Method: "GET", Path: "/open", Key: key.Secret, Token: p.Owner.Token}, "127.0.9.3", 400, "invalid_request")
	refused(harness.Request{Method: "GET", Path: "/open", Key: key.Secret + "x"}, "127.0.9.3", 401, "invalid_credential", "WWW-Authenticate")
	res, s, _ := f.Get(t, "127.0.9.2", harness.Request{Method: "POST", Path: "/open/cart", Key: key.Secret, Raw: "a body"})
	if res.Status != 200 || s.Header.Get("X-Auth-Key") != key.ID || s.Header.Get("X-Auth-Organization") != p.Owner.Organization || s.Body != 6 {
		t.Errorf("with a key: %v, %+v", res, s)
	}
	if s.Header.Get("X-API-Key") != "" {
		t.Error("the application got the customer's key")
	}
	if id := res.Header.Get("X-Request-Id"); id == "" || id != s.Header.Get("X-Request-Id") || res.Header.Get("X-RateLimit-Limit") != "3" {
		t.Errorf("the client lacks the request id or its limit: %v", res.Header)
	}
	if res, s, _ := f.Get(t, "127.0.9.2", harness.Request{Method: "GET", Path: "/open", Token: p.Owner.Token}); res.Status != 200 || s.Header.Get("X-Auth-User") != p.Owner.UserID {
		t.Errorf("with a token: %v, %+v", res, s)
	}
	for _, r := range []harness.Request{{Method: "GET", Path: "/open", Key: key.Secret + "x"}, {Method: "GET", Path: "/open", Token: "e30.e30.x"}} {
		if res, _, reached := f.Get(t, "127.0.9.2", r); res.Status != 401 || reached || !strings.HasPrefix(res.Header.Get("WWW-Authenticate"), "Bearer ") {
			t.Errorf("with a credential that is none: %v", res)
		}
	}
	if res, _, reached := f.Get(t, "127.0.9.2", harness.Request{Method: "GET", Path: "/open/%2e%2e/x", Key: key.Secret}); res.Status != 403 || reached {
		t.Errorf("a path that is not canonical: %v", res)
	}
}

// TestManual_ProxyBeforeGateway_Long follows "In front of the gateway".
func TestManual_ProxyBeforeGateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	app := harness.StartApp(t)
	routes := fmt.Sprintf(`SLUICE_ROUTES=[{ name = "app", path = "/app", upstream = "http://%s", rules = [{ methods = ["*"] }] }]`, app.Address)
	p := harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{routes, "SLUICE_TRUSTED_PROXIES=" + harness.ProxyAddress}}))
	p.App = app
	forged := map[string]string{"X-Auth-User": "spoofed", "X-Forwarded-Host": "spoofed", "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1"}
	for name, url := range harness.GatewaySites(t, p.Cluster.URLs[0]) {
		f := &harness.Front{Protected: p, URL: url, Client: "127.0.9.4"}
		f.Want(t, harness.Request{Method: "GET", Path: "/app", Header: forged}, http.StatusUnauthorized)
		_, s := f.Want(t, harness.Request{Method: "POST", Path: "/app", Key: p.Writer.Secret, Header: forged}, http.StatusOK)
		for header, want := range map[string]string{
			"X-Auth-Key": p.Writer.ID, "X-Auth-User": "", "X-Real-IP": f.Client, "X-Forwarded-Proto": "http", "X-Forwarded-Host": strings.TrimPrefix(url, "http://"),
		} {
			if got := s.Header.Get(header); got != want {
				t.Errorf("behind %s, %s is %q, want %q", name, header, got, want)
			}
		}
	}
}
