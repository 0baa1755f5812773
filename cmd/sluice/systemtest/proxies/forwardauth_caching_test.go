package proxies

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startCacheable starts an application that responds with the id of the caller's key, and returns its address. Each parameter
// "say" of the query becomes a line of Cache-Control. It varies by language, and its current version is "1".
func startCacheable(t *testing.T) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Cache-Control"] = r.URL.Query()["say"]
		w.Header().Set("Vary", "Accept-Language")
		if r.Header.Get("If-None-Match") == `"1"` {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		io.WriteString(w, r.Header.Get("X-Auth-Key"))
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// directives returns the parts of the lines of Cache-Control.
func directives(lines []string) []string {
	return strings.FieldsFunc(strings.Join(lines, ","), func(r rune) bool { return r == ',' || r == ' ' })
}

// TestForwardAuth_Caching_Long wants "private" in each response to a customer, and Vary in every response, unless the application has decided itself.
func TestForwardAuth_Caching_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startProtectedNode(t)
	p.App.Address = startCacheable(t)
	p.Cluster.URLs = slices.Repeat(p.Cluster.URLs, 3) // the files name three nodes
	undecided := [][]string{nil, {"max-age=60"}, {"no-cache", "max-age=60"}, {"private=Set-Cookie"}, {"x-public"}}
	unshared := [][]string{{"private,max-age=60"}, {"no-store"}}
	shared := [][]string{{"public"}, {"max-age=60, PUBLIC"}, {"max-age=60", "s-maxage=5"}}
	const site = "nginx site" // its file cannot read the response
	for name, start := range map[string]func(*testing.T, *harness.Protected, bool) string{
		"nginx.conf": harness.StartAuthNginx, "HAProxy": harness.StartAuthHAProxy, "Caddy": harness.StartAuthCaddy,
		site: func(t *testing.T, p *harness.Protected, _ bool) string {
			return harness.StartSite(t, p, harness.ManualSite(t))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &harness.Front{Protected: p, URL: start(t, p, false), Client: "127.0.7.2"}
			for i, said := range slices.Concat(undecided, unshared, shared) {
				path := "/open?" + url.Values{"say": said}.Encode()
				wantVary := []string{"Accept-Language"}
				if i < len(undecided)+len(unshared) || name == site {
					wantVary = append(wantVary, "Authorization", "X-API-Key")
				}
				for version, status := range map[string]int{"": http.StatusOK, `"0"`: http.StatusOK, `"1"`: http.StatusNotModified} {
					for _, r := range []harness.Request{{}, {Key: p.Reader.Secret}, {Token: p.Owner.Token}} {
						r.Method, r.Path = "GET", path
						if version != "" {
							r.Header = map[string]string{"If-None-Match": version}
						}
						want, identified := directives(said), r.Key+r.Token != ""
						bare := status == http.StatusNotModified && said == nil
						switch {
						case !identified:
						case name == site && version != "":
							want = append(want, "private", "max-age=0")
						case name == site, i < len(undecided) && !bare:
							want = append(want, "private")
						}
						res, _, _ := f.Get(t, f.Client, r)
						// Some caches read only the last line of Vary.
						lines, varyLines := res.Header.Values("Cache-Control"), res.Header.Values("Vary")
						vary := slices.Sorted(slices.Values(directives(varyLines[max(len(varyLines)-1, 0):])))
						if res.Status != status || !slices.Equal(directives(lines), want) || slices.Contains(lines, "") || !slices.Equal(vary, wantVary) {
							t.Errorf("%s, version %s, with a credential %t: got %d with %q and Vary %q, want %d with %q and %q",
								path, version, identified, res.Status, lines, vary, status, want, wantVary)
						}
						if name := "Sluice-Unused"; res.Header[name] != nil {
							t.Errorf("%s: the response has %s", path, name)
						}
					}
				}
			}
		})
	}
}

// TestForwardAuth_RefusalsVary_Long wants the route's Vary in each refusal, because some caches ignore no-store.
func TestForwardAuth_RefusalsVary_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startSiteCluster(t, 1)
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole, caddySite, haproxySite, traefikSite} {
		t.Run(proxy.name, func(t *testing.T) {
			s := site{proxy: proxy, files: harness.TodaysFiles}
			if proxy == nginxSite {
				s.place, s.lines.text = belowSluice, `set $sluice_vary "";`
			}
			f := &harness.Front{Protected: p, URL: s.start(t, p), Client: "127.0.7.3"}
			spent := limitedKey(t, f.Protected, 1)
			f.Want(t, harness.Request{Method: "GET", Path: "/admin", Key: spent.Secret}, http.StatusOK)
			for status, key := range map[int]string{401: "", 403: p.Reader.Secret, 429: spent.Secret} {
				res, _ := f.Want(t, harness.Request{Method: "GET", Path: "/admin", Key: key, Header: map[string]string{"Origin": listedPage}}, status)
				got := directives(res.Header.Values("Vary"))
				for _, want := range []string{"Authorization", "X-API-Key"} {
					if !slices.ContainsFunc(got, func(name string) bool { return strings.EqualFold(name, want) }) {
						t.Errorf("a %d has Vary %q, want %s in it", status, got, want)
					}
				}
			}
		})
	}
}
