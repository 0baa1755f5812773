package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/longtest"
)

// TestForwardAuth_TwoHosts_Long has clients name one host in the first line and another one in Host, behind nginx with the lines of
// the manual. The check must apply the rules of the host that nginx serves.
func TestForwardAuth_TwoHosts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	line := regexp.MustCompile(`proxy_set_header X-Original-URL \$[^;]+;`).FindString(harness.RepositoryFile(t, "docs/reference/forward-auth.md"))
	snippet := regexp.MustCompile("(?s)server-snippet: \\|\n(.*?)```").FindStringSubmatch(harness.RepositoryFile(t, "docs/protect/nginx.md"))
	if line == "" || snippet == nil {
		t.Fatalf("got the line %q and the snippet %q, want both from the manual", line, snippet)
	}
	p := startProtected(t)
	for _, site := range []struct{ name, line, server string }{
		{"the page's line", line, ""},
		{"ingress-nginx", "proxy_set_header X-Original-URL $scheme://$http_host$request_uri;", snippet[1]},
	} {
		t.Run(site.name, func(t *testing.T) {
			url := startOriginalURLSite(t, p, site.line, site.server)
			p.Started(t, "nginx", url)
			for _, r := range []struct {
				target, host string
				passes       bool
			}{
				{"/open/7", "other.example", true}, {"http://other.example/open/7", "Other.example:80", true},
				{"/open/7", "private.example", false}, {"/open/7", "PRIVATE.example:80", false},
				{"http://private.example/open/7", "other.example", false}, {"http://PRIVATE.example/open/7", "", false},
			} {
				status, err := statusOf(strings.TrimPrefix(url, "http://"), "GET "+r.target+" HTTP/1.1\r\nHost: "+r.host+"\r\nConnection: close\r\n\r\n")
				if err != nil || (status == 200) != r.passes || status >= 500 {
					t.Errorf("%s with Host %q: %d %v, want it to pass: %v", r.target, r.host, status, err, r.passes)
				}
			}
		})
	}
}

// startOriginalURLSite runs nginx with a check at /verify/nginx, as ingress-nginx has it, and with further lines in two places.
func startOriginalURLSite(t *testing.T, p *harness.Protected, inCheck, inServer string) string {
	t.Helper()
	dir := t.TempDir()
	url := harness.RunProxy(t, harness.ProxyConfig{Example: "nginx.conf", Nodes: p.Cluster.URLs, Text: fmt.Sprintf(`events {}
pid %[1]s/pid;
http {
  access_log off; client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  server {
    listen 127.0.0.1:8000;
    %[4]s
    location / { auth_request /_check; proxy_pass http://%[2]s; }
    location = /_check {
      internal; proxy_pass http://127.0.0.1:8080/api/v1/auth/verify/nginx; proxy_pass_request_body off; proxy_set_header Content-Length "";
      proxy_set_header X-Original-Method $request_method; %[3]s
    }
  }
}`, dir, p.App.Address, inCheck, inServer)}, harness.NginxCommand(harness.NeedProgram(t, "nginx")))
	harness.WaitListening(t, url)
	return url
}

// statusOf sends a request as it is written.
func statusOf(address, raw string) (int, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return 0, err
	}
	if _, err := io.WriteString(conn, raw); err != nil {
		return 0, err
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, err
	}
	return res.StatusCode, res.Body.Close()
}
