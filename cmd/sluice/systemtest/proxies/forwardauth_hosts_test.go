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
	"sluice/limiter/base/longtest"
)

// TestForwardAuth_TwoHosts_Long has clients name one host in the first line and another one in Host, behind nginx with the lines of
// the manual. The check must apply the rules of the host that nginx serves.
func TestForwardAuth_TwoHosts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	line := regexp.MustCompile(`proxy_set_header X-Original-URL \$[^;]+;`).FindString(harness.RepositoryFile(t, "docs/reference/forward-auth.md"))
	if line == "" {
		t.Fatal("the manual has no line for X-Original-URL")
	}
	h := startTwoHosts(t)
	for name, inCheck := range map[string]string{
		"the page's line": line + "proxy_set_header X-Forwarded-Site $host;",
		"ingress-nginx":   ingressLines(t),
	} {
		t.Run(name, func(t *testing.T) {
			f := hostsFront{twoHosts: h, url: startOriginalURLSite(t, h.Protected, inCheck)}
			f.wantHonestAPI(t)
			for _, r := range []struct{ target, host string }{
				{"/orders", apiHost}, {"http://" + apiHost + "/orders", wwwHost}, {"http://API.example.com/orders", wwwHost + ":80"}, {"http://" + apiHost + "/orders", ""},
			} {
				status, err := statusOf(strings.TrimPrefix(f.url, "http://"), "GET "+r.target+" HTTP/1.1\r\nHost: "+r.host+"\r\nConnection: close\r\n\r\n")
				if err != nil || status/100 != 4 {
					t.Errorf("%s with Host %q: got %d and %v, want a refusal", r.target, r.host, status, err)
				}
			}
			if name == "ingress-nginx" {
				f.wantNoIntruder(t)
			}
		})
	}
}

// ingressLines returns what ingress-nginx writes into the location of its check, if it gets the guide's ConfigMap.
func ingressLines(t *testing.T) string {
	t.Helper()
	entry := regexp.MustCompile(`(?m)^data:\n  (\S+): (\S+)$`).FindStringSubmatch(harness.RepositoryFile(t, "docs/protect/nginx.md"))
	if entry == nil {
		t.Fatal("the guide has no ConfigMap for ingress-nginx")
	}
	return fmt.Sprintf("proxy_set_header X-Original-URL $scheme://$http_host$request_uri; proxy_set_header %s '%s';", entry[1], entry[2])
}

// startOriginalURLSite runs nginx with a check at /verify/nginx, as ingress-nginx has it, and with further lines in its location.
func startOriginalURLSite(t *testing.T, p *harness.Protected, inCheck string) string {
	t.Helper()
	dir := t.TempDir()
	url := harness.RunProxy(t, harness.ProxyConfig{Example: "nginx.conf", Nodes: p.Cluster.URLs, Text: fmt.Sprintf(`events {}
pid %[1]s/pid;
http {
  access_log off; client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  server {
    listen 127.0.0.1:8000;
    location / { auth_request /_check; proxy_pass http://%[2]s; }
    location = /_check {
      internal; proxy_pass http://127.0.0.1:8080/api/v1/auth/verify/nginx; proxy_pass_request_body off; proxy_set_header Content-Length "";
      proxy_set_header X-Original-Method $request_method; %[3]s
    }
  }
}`, dir, p.App.Address, inCheck)}, harness.NginxCommand(harness.NeedProgram(t, "nginx")))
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
