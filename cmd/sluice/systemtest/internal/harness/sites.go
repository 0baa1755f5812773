package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ManualSite returns OneNodeSite for a cluster of three.
func ManualSite(t *testing.T) string {
	t.Helper()
	return ForThreeNodes(OneNodeSite(t))
}

// ForThreeNodes gives each node a line, as the page says.
func ForThreeNodes(site string) string {
	return regexp.MustCompile(`(.*:)8080(.*\n)`).ReplaceAllString(site, "${1}8080${2}${1}8081${2}${1}8082${2}")
}

// OneNodeSite returns the site of docs/protect/nginx.md. It includes the files of the checkout in place of the installed ones.
func OneNodeSite(t *testing.T) string {
	t.Helper()
	examples, err := filepath.Abs(filepath.Join(Repository, "deploy"))
	if err != nil {
		t.Fatal(err)
	}
	site := TodaysFiles.GuideSite(t)
	return regexp.MustCompile(`/usr/share/sluice/examples([^;]+)`).ReplaceAllString(site, `"`+examples+`$1"`)
}

// AroundSite adds what a distribution's nginx.conf has around a site. nginx writes to dir.
func AroundSite(dir, site string) string {
	return "events {}\npid " + dir + "/pid;\nhttp {\n access_log off; client_body_temp_path " + dir + "; proxy_temp_path " + dir + "; fastcgi_temp_path " + dir +
		"; uwsgi_temp_path " + dir + "; scgi_temp_path " + dir + ";\n" + site + "}\n"
}

// StartSite runs nginx with a site, and returns its URL.
func StartSite(t *testing.T, p *Protected, site string) string {
	t.Helper()
	around := AroundSite(t.TempDir(), site)
	url := RunProxy(t, ProxyConfig{Text: around, Example: "nginx.conf", Nodes: p.Cluster.URLs, Replace: []string{"127.0.0.1:9000", p.App.Address}}, NginxCommand(NeedProgram(t, "nginx")))
	WaitListening(t, url)
	return url
}

// GatewaySites runs the sites of docs/protect/proxies.md that pass requests to a node's gateway, and returns their URLs by the proxy's name.
func GatewaySites(t *testing.T, node string) map[string]string {
	t.Helper()
	page, nodes := ReadPage(t, "docs/protect/proxies.md"), []string{node}
	nginx := ProxyConfig{Example: "nginx.conf", Nodes: nodes, Text: AroundSite(t.TempDir(), page.Blocks("nginx")[0].Text)}
	caddy := ProxyConfig{Example: "Caddyfile", Nodes: nodes, Text: "{\nadmin off\n}\n" + page.Blocks("caddyfile")[0].Text}
	urls := map[string]string{
		"nginx": RunProxy(t, nginx, NginxCommand(NeedProgram(t, "nginx"))),
		"Caddy": RunProxy(t, caddy, CaddyCommand(NeedProgram(t, "caddy"))),
	}
	for _, url := range urls {
		WaitListening(t, url)
	}
	return urls
}

// ProxyFiles are all shipped configurations that a real program runs.
func ProxyFiles() []ProxyKind {
	files := slices.DeleteFunc(slices.Clone(ProxyKinds), func(k ProxyKind) bool { return k.Program == "" })
	return append(files,
		ProxyKind{Name: "the manual's site", Program: "nginx", Start: func(t *testing.T, p *Protected, hop bool) string {
			site := ManualSite(t)
			if hop {
				site = strings.Replace(site, "location / {", "set $sluice_scheme https;\nlocation / {", 1)
			}
			return StartSite(t, p, site)
		}},
		ProxyKind{Name: "gateway nginx", Program: "nginx", Gateway: true, Start: func(t *testing.T, p *Protected, hop bool) string {
			return StartProxyWith(t, p.Cluster, "nginx.conf", NginxCommand(NeedProgram(t, "nginx")), behindTLS(hop)...)
		}},
		ProxyKind{Name: "gateway HAProxy", Program: "haproxy", Gateway: true, Start: func(t *testing.T, p *Protected, hop bool) string {
			program := NeedProgram(t, "haproxy")
			command := func(_, config string) *exec.Cmd { return exec.Command(program, "-db", "-f", config) }
			return StartProxyWith(t, p.Cluster, "haproxy.cfg", command, behindTLS(hop)...)
		}})
}

// ShippedFiles is a directory with a release's deploy/forward-auth and its guide to nginx.
type ShippedFiles string

// TodaysFiles are those of the checkout.
var TodaysFiles = ShippedFiles(Repository)

// GuideSite returns the nginx site of the guide, for one node.
func (f ShippedFiles) GuideSite(t *testing.T) string {
	t.Helper()
	guide := "docs/protect/nginx.md"
	if _, err := os.Stat(filepath.Join(string(f), guide)); err != nil {
		guide = "docs/protect/proxies.md" // where releases up to 0.11.0 have the site
	}
	_, rest, _ := strings.Cut(string(ReadFile(t, filepath.Join(string(f), guide))), "```diff\n")
	diff, _, _ := strings.Cut(rest, "```")
	return regexp.MustCompile(`(?m)^\+`).ReplaceAllString(diff, "")
}
