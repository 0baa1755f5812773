package proxies

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// unmarkedFiles returns the files and pages of unmarkedCommit.
func unmarkedFiles(t *testing.T) harness.ShippedFiles {
	t.Helper()
	return harness.ShippedFiles(harness.FilesOf(t, unmarkedCommit, "deploy/forward-auth", "deploy/haproxy.cfg", "deploy/nginx.conf", "docs/protect", "docs/start"))
}

// balancer is a configuration in front of the nodes that a release ships or prints.
type balancer struct {
	name string
	// run starts it, and returns its URL for plain HTTP.
	run       func(t *testing.T, files harness.ShippedFiles, nodes []string) string
	keepsPath bool // of a check
}

var (
	manualsBalancer = balancer{name: "cluster.md", run: func(t *testing.T, files harness.ShippedFiles, nodes []string) string {
		text, certificate := printedBalancer(t, files)
		const debians = "defaults\n mode http\n timeout connect 5000\n timeout client 50000\n timeout server 50000\n"
		c := harness.ProxyConfig{Example: "haproxy.cfg", Text: debians + text, Nodes: nodes}
		url := harness.RunProxy(t, c, commandInDirectory("-db", "-n", "200", "-f")(harness.NeedProgram(t, "haproxy")))
		return startTunnel(t, strings.TrimPrefix(url, "http://"), certificate, harness.ProxyAddress)
	}}
	balancers = []balancer{
		manualsBalancer,
		shippedBalancer("haproxy.cfg", haproxySite),
		shippedBalancer("nginx.conf", nginxWhole),
		gatewaySite("nginx"),
		gatewaySite("Caddy"),
	}
)

// start runs the balancer until the end of the test, and waits until it reaches a node.
func (b balancer) start(t *testing.T, files harness.ShippedFiles, nodes []string) string {
	t.Helper()
	url := b.run(t, files, nodes)
	harness.Eventually(t, harness.ReadyWithin, b.name+" reaches a node", func() error {
		if res, err := harness.Send(url, harness.Request{Path: "/readyz"}); err != nil || res.Status != http.StatusOK {
			return fmt.Errorf("got %v and %v", res, err)
		}
		return nil
	})
	return url
}

// shippedBalancer is a file in deploy, for the program of a proxy.
func shippedBalancer(name string, like *siteProxy) balancer {
	return balancer{name: name, run: func(t *testing.T, files harness.ShippedFiles, nodes []string) string {
		c := harness.ProxyConfig{Example: name, Text: string(harness.ReadFile(t, filepath.Join(string(files), "deploy", name))), Nodes: nodes}
		return harness.RunProxy(t, c, like.command(harness.NeedProgram(t, like.program)))
	}}
}

// gatewaySite is a site of today's docs/protect/proxies.md, which stands in front of one node.
func gatewaySite(proxy string) balancer {
	return balancer{name: "proxies.md " + proxy, keepsPath: true, run: func(t *testing.T, _ harness.ShippedFiles, nodes []string) string {
		return harness.GatewaySites(t, nodes[0])[proxy]
	}}
}

// printedBalancer returns the balancer of docs/start/cluster.md with the addresses of [harness.RunProxy], and the file of its certificate.
func printedBalancer(t *testing.T, files harness.ShippedFiles) (text, certificate string) {
	t.Helper()
	dir := t.TempDir()
	harness.SelfSigned(t, dir)
	certificate, both := filepath.Join(dir, "tls.crt"), filepath.Join(dir, "site.pem")
	harness.WriteExample(t, both, string(slices.Concat(harness.ReadFile(t, certificate), harness.ReadFile(t, filepath.Join(dir, "tls.key")))))
	printed := regexp.MustCompile(`(?s)haproxy.cfg <<'EOF'\n(.*?)EOF\n`).FindSubmatch(harness.ReadFile(t, filepath.Join(string(files), "docs/start/cluster.md")))
	if printed == nil {
		t.Fatal("docs/start/cluster.md has no balancer")
	}
	local := strings.NewReplacer("bind :443", "bind 127.0.0.1:8000", "/etc/haproxy/site.pem", both,
		"10.0.0.1:8080", "127.0.0.1:8080", "10.0.0.2:8080", "127.0.0.1:8081", "10.0.0.3:8080", "127.0.0.1:8082")
	return local.Replace(string(printed[1])), certificate
}

var shippedProxies = []*siteProxy{nginxSite, nginxWhole, caddySite, haproxySite, traefikSite}

// eachProxy runs a subtest for each way in which a release protects a site.
func eachProxy(t *testing.T, files harness.ShippedFiles, run func(*testing.T, site)) {
	t.Helper()
	for _, proxy := range shippedProxies {
		t.Run(proxy.name, func(t *testing.T) { run(t, site{proxy: proxy, files: files}) })
	}
	t.Run("ingress-nginx", func(t *testing.T) {
		run(t, site{proxy: nginxSite, files: files, edit: func(string) string { return ingressSite(t, files) }})
	})
}

// ingressSite returns the essential lines that ingress-nginx writes for the annotations in docs/protect/nginx.md.
func ingressSite(t *testing.T, files harness.ShippedFiles) string {
	t.Helper()
	annotations := harness.ReadPageIn(t, string(files), "docs/protect/nginx.md").Blocks("yaml")[0].Text
	_, snippet, _ := strings.Cut(annotations, "server-snippet: |\n")
	return harness.AroundSite(nginxDirectory, fmt.Sprintf(`server {
		listen 127.0.0.1:8000;
		%s
		location / {
			auth_request /_check;
			auth_request_set $owner $upstream_http_x_auth_owner;
			proxy_set_header X-Auth-Owner $owner;
			proxy_pass http://APP;
		}
		location = /_check {
			internal;
			proxy_pass_request_body off;
			proxy_set_header Content-Length "";
			proxy_set_header X-Original-URL $scheme://$http_host$request_uri;
			proxy_set_header X-Original-Method $request_method;
			proxy_set_header X-Forwarded-For $remote_addr;
			set $target http://127.0.0.1:8080%s;
			proxy_pass $target;
		}
	}`, snippet, regexp.MustCompile(`/api/v1/\S+`).FindString(annotations)))
}
