package proxies

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/fcgi"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// This file looks for a cache that gives one caller's page to another.

// personalPages responds with the caller's key and cookie. The parameters "say" and "vary" become lines of Cache-Control and Vary.
type personalPages struct{ served atomic.Int64 }

func (p *personalPages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.served.Add(1)
	w.Header()["Cache-Control"], w.Header()["Vary"] = r.URL.Query()["say"], r.URL.Query()["vary"]
	io.WriteString(w, r.Header.Get("X-Auth-Key")+" "+r.Header.Get("Cookie"))
}

// startFrontCache runs nginx as a cache before a proxy.
func startFrontCache(t *testing.T, behind string) string {
	t.Helper()
	dir := t.TempDir()
	text := harness.AroundSite(dir, fmt.Sprintf(`proxy_cache_path %s/pages keys_zone=pages:1m;
server { listen 127.0.0.1:8000; location / { proxy_cache pages; proxy_pass %s; } }`, dir, behind))
	front := harness.RunProxy(t, harness.ProxyConfig{Example: "nginx.conf", Text: text}, harness.NginxCommand(harness.NeedProgram(t, "nginx")))
	harness.WaitListening(t, front)
	return front
}

// wantOwnPages lets the callers fetch a page one after another, twice.
func wantOwnPages(t *testing.T, base, path string, callers []harness.APIKey, cookies ...string) {
	t.Helper()
	for _, key := range slices.Repeat(callers, 2) {
		for _, cookie := range cookies {
			res, err := harness.Send(base, harness.Request{Path: path, Key: key.Secret, Header: map[string]string{"Cookie": cookie}})
			if want := key.ID + " " + cookie; err != nil || string(res.Body) != want {
				t.Errorf("%s: got %v and %v, want %q", path, res, err, want)
			}
		}
	}
}

// TestForwardAuth_FrontCache_Long puts nginx before each file that marks responses for caches. Up to 1.22, it obeys only the last Vary.
func TestForwardAuth_FrontCache_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, pages := startSiteCluster(t, 1), new(personalPages)
	p.App.Address = harness.Serve(t, pages).Listener.Addr().String()
	visitor, everybody := []harness.APIKey{{}}, []harness.APIKey{{}, p.Reader, p.Writer}
	path := func(say string, vary ...string) string {
		return "/open?" + url.Values{"say": {say}, "vary": vary}.Encode()
	}
	optOut := site{proxy: nginxSite, files: harness.TodaysFiles, place: belowSluice, lines: siteLines{name: " with the opt-out", text: `set $sluice_vary "";`}}
	sites := []site{optOut}
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole, haproxySite, caddySite} {
		sites = append(sites, site{proxy: proxy, files: harness.TodaysFiles})
	}
	for _, s := range sites {
		t.Run(s.proxy.name+s.lines.name, func(t *testing.T) {
			front := startFrontCache(t, s.start(t, p))
			const own, shared = "max-age=60", "public, max-age=60"
			switch {
			case s.lines.text != "": // the application does it all
				wantOwnPages(t, front, path(own, "Accept", "Cookie, X-API-Key"), everybody, "s=1", "s=2")
				return
			case s.proxy == nginxSite: // it cannot see "public", and as a proxy, nginx 1.22 reads the first line
				wantOwnPages(t, front, path(own, "Cookie", "Accept"), everybody, "s=1", "s=2")
			case s.proxy == nginxWhole:
				wantOwnPages(t, front, path(own, "Cookie", "Accept"), everybody, "s=1", "s=2")
				wantOwnPages(t, front, path(shared, "Accept", "Cookie"), visitor, "s=1", "s=2")
			default:
				wantOwnPages(t, front, path(own, "Accept", "Cookie"), everybody, "s=1", "s=2")
				wantOwnPages(t, front, path(shared, "Accept", "Cookie"), visitor, "s=1", "s=2")
			}
			wantOwnPages(t, front, path(own), everybody, "s=1")
			wantOwnPages(t, front, path(own, "*"), everybody, "s=1", "s=2")
			wantOwnPages(t, front, path(own, "Accept, Cookie"), everybody, "s=1", "s=2")

			before := pages.served.Load()
			wantOwnPages(t, front, path(own, "Cookie"), visitor, "s=1", "s=2")
			if got := pages.served.Load() - before; got != 2 {
				t.Errorf("the application has served %d pages to two visitors, want one for each", got)
			}
		})
	}
}

// TestForwardAuth_NginxCache_Long turns on nginx's own cache for a whole server, with the guide's lines.
func TestForwardAuth_NginxCache_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, pages := startSiteCluster(t, 1), new(personalPages)
	p.App.Address = harness.Serve(t, pages).Listener.Addr().String()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go fcgi.Serve(listener, pages) // ends with the listener
	advice := harness.ReadPage(t, "docs/protect/nginx.md").Blocks("nginx")[0].Text
	const overFastCGI = "fastcgi_param REQUEST_METHOD $request_method; fastcgi_param REQUEST_URI $request_uri; fastcgi_param SERVER_PROTOCOL HTTP/1.1; INCLUDE fastcgi_pass "
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole} {
		for protocol, pass := range map[string]string{"proxy": "INCLUDE proxy_pass http://APP", "fastcgi": overFastCGI + listener.Addr().String()} {
			t.Run(proxy.name+", "+protocol, func(t *testing.T) {
				of := strings.NewReplacer("proxy_", protocol+"_")
				base := site{proxy: proxy, files: harness.TodaysFiles, place: belowSluice, lines: siteLines{
					http: of.Replace("proxy_cache_path " + nginxDirectory + "/pages keys_zone=pages:1m;"), locations: "location /open { " + pass + "; }",
					text: of.Replace("proxy_cache pages; proxy_cache_key $request_uri;\n" + advice),
				}}.start(t, p)
				before := pages.served.Load()
				wantOwnPages(t, base, "/open/1?say=max-age%3D60", []harness.APIKey{{}, p.Reader, p.Writer}, "")
				wantOwnPages(t, base, "/open/2?say=max-age%3D60", []harness.APIKey{p.Reader, {}, p.Writer}, "")
				if got := pages.served.Load() - before; got != 10 {
					t.Errorf("the application has served %d of 12 requests, want all but a visitor's second ones", got)
				}
				harness.Must(t, base, harness.Request{Path: "/open/1?say=max-age%3D60", Key: p.Revoked.Secret}, http.StatusUnauthorized)
			})
		}
	}
}
