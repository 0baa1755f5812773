package proxies

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestForwardAuth_HTTPS_Long follows the guides' lines for HTTPS, and checks the table of preflights in docs/reference/forward-auth.md.
func TestForwardAuth_HTTPS_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, dir := startSiteCluster(t, 1), t.TempDir()
	roots := harness.SelfSigned(t, dir)
	both := slices.Concat(harness.ReadFile(t, filepath.Join(dir, "tls.crt")), harness.ReadFile(t, filepath.Join(dir, "tls.key")))
	if err := os.WriteFile(filepath.Join(dir, "tls.pem"), both, 0o600); err != nil {
		t.Fatal(err)
	}
	onLoopback := strings.NewReplacer(
		"/etc/ssl/api", dir, "listen 443", "listen 127.0.0.1:8000", "bind :443", "bind 127.0.0.1:8000",
		"api.example.com {", "https://127.0.0.1:8000 {\nbind 127.0.0.1", "api.example.com", "127.0.0.1",
		"admin off", "admin off\nauto_https off\nskip_install_trust", // no port 80, and no authority
	)
	for _, proxy := range allSiteProxies {
		t.Run(proxy.name, func(t *testing.T) {
			s := site{proxy: proxy, files: harness.TodaysFiles, edit: func(text string) string { return onLoopback.Replace(withDiff(t, text, httpsDiff(t, proxy))) }}
			url := strings.Replace(s.listen(t, p), "http:", "https:", 1)
			for _, version := range []int{1, 2} {
				// Without keep-alive, no request meets a connection that the proxy closes after a refusal.
				transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, Protocols: new(http.Protocols), DisableKeepAlives: true}
				transport.Protocols.SetHTTP1(version == 1)
				transport.Protocols.SetHTTP2(version == 2)
				f := tlsFront{p, proxy, url, version, &http.Client{Transport: transport, Timeout: 3 * harness.ReadyWithin}}
				harness.Eventually(t, harness.ReadyWithin, proxy.name+" passes requests", f.ready)
				t.Run(fmt.Sprintf("decisions in HTTP %d", version), f.decisions)
				t.Run(fmt.Sprintf("preflights in HTTP %d", version), f.preflights)
			}
		})
	}
}

// httpsDiff returns the guides' lines that give a proxy HTTPS.
func httpsDiff(t *testing.T, proxy *siteProxy) harness.Fence {
	t.Helper()
	nginx, others := harness.ReadPage(t, "docs/protect/nginx.md").Blocks("diff")[2], harness.ReadPage(t, "docs/protect/other-proxies.md").Blocks("diff")
	return map[*siteProxy]harness.Fence{nginxSite: nginx, nginxWhole: nginx, caddySite: others[0], haproxySite: others[2], traefikSite: others[3]}[proxy]
}

// tlsFront is a client of a site with HTTPS.
type tlsFront struct {
	*harness.Protected
	proxy   *siteProxy
	url     string
	version int // of HTTP
	client  *http.Client
}

func (f tlsFront) ready() error {
	res, err := f.client.Get(f.url + "/open")
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK || res.ProtoMajor != f.version {
		return fmt.Errorf("got %s %s, want 200 in HTTP %d", res.Proto, res.Status, f.version)
	}
	return nil
}

// send returns the status of a request, and what the application got of it.
func (f tlsFront) send(t *testing.T, method, path string, header map[string]string, body io.Reader) (int, harness.Seen) {
	t.Helper()
	req, err := http.NewRequest(method, f.url+path, body)
	if err != nil {
		t.Fatal(err)
	}
	id := harness.Unique("request-")
	for name, value := range mapWith(header, "X-Test-Id", id) {
		req.Header.Set(name, value)
	}
	res, err := f.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	arrived, _ := f.App.Of(id)
	return res.StatusCode, arrived
}

func (f tlsFront) decisions(t *testing.T) {
	if status, s := f.send(t, "POST", "/orders", forgedHeaders(), nil); status != http.StatusUnauthorized || s.Times > 0 {
		t.Errorf("a stranger got %d and arrived %d times, want 401 and 0", status, s.Times)
	}
	for _, method := range []string{"POST", "OPTIONS"} {
		status, s := f.send(t, method, "/orders", mapWith(forgedHeaders(), "X-Api-Key", f.Writer.Secret), strings.NewReader("{}"))
		if status != http.StatusOK || s.Body != 2 {
			t.Errorf("%s with a key got %d, and %d bytes arrived; want 200 and 2", method, status, s.Body)
		}
		for name, want := range map[string]string{"X-Auth-Key": f.Writer.ID, "X-Auth-User": "", "X-Api-Key": "", "X-Forwarded-Proto": "https"} {
			if got := s.Header.Get(name); got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
	}
}

// preflights crosses the sizes, types and framings of a body.
func (f tlsFront) preflights(t *testing.T) {
	asks := map[string]string{"Origin": "https://web.example", "Access-Control-Request-Method": "POST"}
	for path, want := range map[string]int{"/orders": http.StatusOK, "/open/status/204": http.StatusNoContent} {
		if status, s := f.send(t, "OPTIONS", path, asks, nil); status != want || s.Header.Get("Access-Control-Request-Method") != "POST" {
			t.Errorf("a browser's preflight got %d, and arrived with %v; want %d and its headers", status, s.Header, want)
		}
	}
	for _, size := range []int{1, 2, 2000} {
		for _, header := range []map[string]string{asks, mapWith(asks, "Content-Type", "application/json")} {
			for _, hasLength := range []bool{true, false} {
				var body io.Reader = strings.NewReader(strings.Repeat("1", size))
				if !hasLength {
					body = io.MultiReader(body)
				}
				wantStatus, wantBytes := f.promisedFor(size, hasLength || header["Content-Type"] != "")
				if status, s := f.send(t, "OPTIONS", "/orders", header, body); status != wantStatus || int(s.Body) != wantBytes {
					t.Errorf("%d bytes, type %q, length %v: got %d, and %d bytes arrived; want %d and %d",
						size, header["Content-Type"], hasLength, status, s.Body, wantStatus, wantBytes)
				}
			}
		}
	}
}

// promisedFor returns what the guide says of a preflight with a body. announced means that it has a length or a type.
func (f tlsFront) promisedFor(size int, announced bool) (status, bytesArriving int) {
	switch {
	case f.proxy == caddySite:
		return http.StatusOK, 0
	case f.proxy == traefikSite && size > 1:
		return http.StatusRequestEntityTooLarge, 0
	case f.proxy == traefikSite, f.proxy.program == "nginx" && f.version == 2 && !announced:
		return http.StatusOK, size
	}
	return http.StatusUnauthorized, 0
}
