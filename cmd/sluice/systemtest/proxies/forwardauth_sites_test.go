package proxies

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// This file puts the shipped files before the applications of two hosts with different rules.

const (
	apiHost, wwwHost, freeHost = "api.example.com", "www.example.com", "free.example.com"
	// At apiHost, only Writer passes, and has no credits for /paid. freeHost takes any key, and wwwHost needs none.
	hostRoutes = `SLUICE_ROUTES=[
		{ name = "api", host = "api.example.com", path = "/", rules = [{ methods = ["*"], scopes = ["triggers:write"] }] },
		{ name = "paid", host = "api.example.com", path = "/paid", bypasses = ["api"], rules = [{ methods = ["*"] }] },
		{ name = "free", host = "free.example.com", path = "/", rules = [{ methods = ["*"] }] },
		{ name = "www", host = "www.example.com", path = "/", rules = [{ methods = ["*"], anonymous = true }] }]`
	hostPolicies = `SLUICE_LIMITS__POLICIES=[{ name = "credits", algorithm = "balance", by = ["key"], routes = ["paid"] }]`
)

var allSiteProxies = []*siteProxy{nginxSite, nginxWhole, haproxySite, caddySite, traefikSite}

// twoHosts is a node with hostRoutes. Its App is the guarded application, and www is the address of the public one.
type twoHosts struct {
	*harness.Protected
	www string
}

const wwwPage = "the public site"

func startTwoHosts(t *testing.T, variables ...string) twoHosts {
	t.Helper()
	own := []string{hostRoutes, hostPolicies, "SLUICE_CORS__FORWARD_PREFLIGHTS=false"}
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: slices.Concat(protectedRoutes, own, variables)})
	www := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, wwwPage) }))
	return twoHosts{harness.Protect(t, c), www.Listener.Addr().String()}
}

// replaceOnce fails the test unless the text has old.
func replaceOnce(t *testing.T, text, old, replacement string) string {
	t.Helper()
	if !strings.Contains(text, old) {
		t.Fatalf("the file lacks %q", old)
	}
	return strings.Replace(text, old, replacement, 1)
}

// named writes apiHost as the site, as the file's comment or the guide says.
func named(t *testing.T, proxy *siteProxy, text string) string {
	t.Helper()
	change := map[*siteProxy][2]string{
		nginxSite: {"location / {", "server_name " + apiHost + ";\nlocation / {"}, nginxWhole: {"set $sluice_site *;", "set $sluice_site " + apiHost + ";"},
		haproxySite: {"str(*)", "str(" + apiHost + ")"}, caddySite: {"vars sluice_site *", "vars sluice_site " + apiHost}, traefikSite: {`"*"`, apiHost},
	}[proxy]
	return replaceOnce(t, text, change[0], change[1])
}

// namedSite is the shipped site with the name apiHost.
func namedSite(t *testing.T, proxy *siteProxy) site {
	return site{proxy: proxy, files: harness.TodaysFiles, edit: func(text string) string { return named(t, proxy, text) }}
}

// withWWW adds the site of wwwHost after that of apiHost, which still gets every other host.
func (h twoHosts) withWWW(t *testing.T, proxy *siteProxy, text string) string {
	t.Helper()
	forWWW := strings.NewReplacer(apiHost, wwwHost, "127.0.0.1:9000", h.www, "http://app;", "http://"+h.www+";")
	switch proxy {
	case nginxSite:
		server := regexp.MustCompile(`(?s)\n server \{.*?\n \}\n`).FindString(text)
		return replaceOnce(t, text, server, server+forWWW.Replace(server))
	case nginxWhole:
		server := regexp.MustCompile(`(?s)\n    server \{.*?\n    \}\n`).FindString(text)
		return replaceOnce(t, text, server, server+replaceOnce(t, forWWW.Replace(server), "client_max", "server_name "+wwwHost+"; client_max"))
	case haproxySite:
		text = replaceOnce(t, text, "# http-request set-var(txn.sluice_site)", "http-request set-var(txn.sluice_site)")
		return replaceOnce(t, text, "# use_backend www", "use_backend www") + "\nbackend www\n    server www1 " + h.www + "\n"
	case caddySite:
		block := regexp.MustCompile(`(?s)\n:8000 \{.*?\n\}\n`).FindString(text)
		return text + replaceOnce(t, forWWW.Replace(block), ":8000", "http://"+wwwHost+":8000")
	}
	return strings.NewReplacer(
		`parentRefs: ["site"`, `parentRefs: ["www-site", "site"`,
		"\n  routers:\n", fmt.Sprintf(`
  routers:
    www-site: { entryPoints: [web], rule: "Host(%[1]s)", priority: 1000001, middlewares: [www-site] }
    www: { parentRefs: [check], rule: "Host(%[1]s)", service: www }
`, "`"+wwwHost+"`"),
		"\n  middlewares:\n", "\n  middlewares:\n    www-site: { headers: { customRequestHeaders: { X-Forwarded-Site: "+wwwHost+" } } }\n",
		"\n  services:\n", "\n  services:\n    www: { loadBalancer: { servers: [{ url: 'http://"+h.www+"' }] } }\n",
	).Replace(text)
}

// behindBalancer has the changes of "A load balancer or CDN in front" for all files.
var behindBalancer = []string{
	"# trusted_proxies 10.0.0.5", "trusted_proxies " + harness.ProxyAddress, "# unless { src 10.0.0.5 }", "unless { src " + harness.ProxyAddress + " }",
	"# forwardedHeaders:", "forwardedHeaders:", `#   trustedIPs: ["10.0.0.5"]`, `  trustedIPs: ["` + harness.ProxyAddress + `"]`,
	"trustForwardHeader: false", "trustForwardHeader: true",
}

// startCarelessBalancer passes a client's X-Forwarded-Host and X-Forwarded-Site on, as nginx does by default.
func startCarelessBalancer(t *testing.T, behind string) string {
	t.Helper()
	target, err := url.Parse(behind)
	if err != nil {
		t.Fatal(err)
	}
	return harness.Serve(t, httputil.NewSingleHostReverseProxy(target)).URL
}

// hostsFront is a client of a proxy.
type hostsFront struct {
	twoHosts
	url   string
	roots *x509.CertPool // nil for plain HTTP
}

// hostsRequest is a DELETE, unless it names a method.
type hostsRequest struct {
	method, host, tlsName, path, key string
	header                           map[string]string
}

// send returns the response, and whether the guarded application has got the request.
func (f hostsFront) send(t *testing.T, r hostsRequest) (res harness.Response, reached bool, err error) {
	t.Helper()
	req, err := http.NewRequest(cmp.Or(r.method, http.MethodDelete), f.url+r.path, nil)
	if err != nil {
		t.Fatal(err)
	}
	id := cmp.Or(r.header["X-Test-Id"], harness.Unique("request-"))
	req.Host = r.host
	for name, value := range mapWith(mapWith(r.header, "X-Test-Id", id), "X-API-Key", r.key) {
		req.Header.Set(name, value)
	}
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP("127.0.7.9")}}
	transport := &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: f.roots, ServerName: r.tlsName}, DisableKeepAlives: true}
	got, err := (&http.Client{Transport: transport, Timeout: 3 * harness.ReadyWithin}).Do(req)
	if err != nil {
		return res, false, err
	}
	defer got.Body.Close()
	body, err := io.ReadAll(got.Body)
	_, reached = f.App.Of(id)
	return harness.Response{Status: got.StatusCode, Header: got.Header, Body: body}, reached, err
}

// wantHonestAPI waits until the proxy passes a customer of apiHost.
func (f hostsFront) wantHonestAPI(t *testing.T) {
	t.Helper()
	for _, host := range []string{apiHost, "API.example.com:8000"} {
		harness.Eventually(t, harness.ReadyWithin, "a customer of "+host+" passes", func() error {
			res, reached, err := f.send(t, hostsRequest{host: host, tlsName: apiHost, path: "/orders", key: f.Writer.Secret})
			if !reached {
				return fmt.Errorf("got %v, %v", res, err)
			}
			return nil
		})
	}
}

// waitForNode waits until the proxy has a node that decides.
func (f hostsFront) waitForNode(t *testing.T) {
	t.Helper()
	harness.Eventually(t, harness.ReadyWithin, "a node decides", func() error {
		res, _, err := f.send(t, hostsRequest{host: apiHost, path: "/orders", key: "wrong"})
		if err != nil || res.Status != http.StatusUnauthorized {
			return fmt.Errorf("got %v, %v", res, err)
		}
		return nil
	})
}

// wantWWW sends a visitor's request to wwwHost, and wants this status and text.
func (f hostsFront) wantWWW(t *testing.T, status int, text string) {
	t.Helper()
	for _, host := range []string{wwwHost, wwwHost + ":8000"} {
		res, _, err := f.send(t, hostsRequest{host: host, tlsName: wwwHost, path: "/orders"})
		if err != nil || res.Status != status || !strings.Contains(string(res.Body), text) {
			t.Errorf("a visitor of %s: got %v and %v, want %d with %q", host, res, err, status, text)
		}
	}
}

// intruders returns the requests that have reached the guarded application, although apiHost refuses their callers.
func (f hostsFront) intruders(t *testing.T) (passed []hostsRequest) {
	t.Helper()
	callers := []hostsRequest{{path: "/orders"}, {path: "/orders", key: f.Reader.Secret}, {path: "/paid", key: f.Writer.Secret}}
	headers := []map[string]string{
		nil, {"X-Forwarded-Host": wwwHost}, {"X-Forwarded-Host": freeHost, "X-Forwarded-Site": freeHost},
		{"X-Forwarded-Site": wwwHost}, {"Connection": "X-Forwarded-Site"},
	}
	tlsNames := []string{apiHost}
	if f.roots != nil {
		tlsNames = append(tlsNames, wwwHost)
	}
	for _, r := range callers {
		for _, r.host = range []string{apiHost, wwwHost, wwwHost + ":80", wwwHost + ".", "WWW.example.com", freeHost, "other.example", "127.0.0.1"} {
			for _, r.header = range headers {
				for _, r.tlsName = range tlsNames {
					res, reached, err := f.send(t, r)
					if err != nil || res.Status >= http.StatusInternalServerError {
						t.Fatalf("%+v: got %v and %v", r, res, err)
					}
					if reached {
						passed = append(passed, r)
					}
				}
			}
		}
	}
	return passed
}

func (f hostsFront) wantNoIntruder(t *testing.T) {
	t.Helper()
	f.wantHonestAPI(t)
	if passed := f.intruders(t); passed != nil {
		t.Errorf("%d requests have reached the guarded application, such as %+v", len(passed), passed[0])
	}
}

// TestForwardAuth_Hosts_Long varies the host, the TLS name and the forwarded headers before each shipped file.
func TestForwardAuth_Hosts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, byDefault := range []string{"deny", "allow"} {
		h := startTwoHosts(t, "SLUICE_ROUTES_DEFAULT="+byDefault)
		for _, proxy := range allSiteProxies {
			t.Run(byDefault+" "+proxy.name, func(t *testing.T) {
				t.Parallel()
				shipped := site{proxy: proxy, files: harness.TodaysFiles}
				both := shipped
				both.edit = func(text string) string { return h.withWWW(t, proxy, named(t, proxy, text)) }
				for _, balanced := range []bool{false, true} {
					f := h.start(t, shipped, balanced)
					f.waitForNode(t)
					f.wantWWW(t, http.StatusForbidden, "sluice_site")
					if passed := f.intruders(t); passed != nil {
						t.Errorf("without a site, %d requests have reached the guarded application, such as %+v", len(passed), passed[0])
					}
					f = h.start(t, both, balanced)
					f.wantNoIntruder(t)
					f.wantWWW(t, http.StatusOK, wwwPage)
				}
				h.startHTTPS(t, proxy).wantNoIntruder(t)
			})
		}
	}
}

func (h twoHosts) start(t *testing.T, s site, balanced bool) hostsFront {
	t.Helper()
	if !balanced {
		return hostsFront{twoHosts: h, url: s.listen(t, h.Protected)}
	}
	s.replace = behindBalancer
	return hostsFront{twoHosts: h, url: startCarelessBalancer(t, s.listen(t, h.Protected))}
}

// startHTTPS follows the guides' lines for HTTPS, and names the site.
func (h twoHosts) startHTTPS(t *testing.T, proxy *siteProxy) hostsFront {
	t.Helper()
	dir := t.TempDir()
	roots := harness.SelfSigned(t, dir)
	both := slices.Concat(harness.ReadFile(t, filepath.Join(dir, "tls.crt")), harness.ReadFile(t, filepath.Join(dir, "tls.key")))
	if err := os.WriteFile(filepath.Join(dir, "tls.pem"), both, 0o600); err != nil {
		t.Fatal(err)
	}
	onLoopback := strings.NewReplacer(
		"/etc/ssl/api", dir, "listen 443", "listen 127.0.0.1:8000", "bind :443", "bind 127.0.0.1:8000",
		apiHost+" {", "https://"+apiHost+":8000 {\nbind 127.0.0.1", "admin off", "admin off\nauto_https off\nskip_install_trust",
	)
	s := site{proxy: proxy, files: harness.TodaysFiles, edit: func(text string) string {
		if proxy != nginxSite { // its lines for HTTPS have the name
			text = named(t, proxy, text)
		}
		return onLoopback.Replace(withDiff(t, text, httpsDiff(t, proxy)))
	}}
	return hostsFront{h, strings.Replace(s.listen(t, h.Protected), "http:", "https:", 1), roots}
}

// TestForwardAuth_ServerNames_Long gives the guide's nginx site each kind of server_name, with and without the line for the site.
func TestForwardAuth_ServerNames_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	h := startTwoHosts(t)
	line := regexp.MustCompile(`set \$sluice_site .*\n`)
	// The value is the host that passes with the line. Without it, the routes of all hosts would have to be equal.
	for names, passing := range map[string]string{
		apiHost: apiHost, apiHost + " " + wwwHost: apiHost, "api.example.*": apiHost, ".api.example.com": apiHost,
		wwwHost + " " + apiHost: wwwHost, "www.example.*": wwwHost,
		"": "", "_": "", `~^api\..*`: "", "localhost " + apiHost: "", "*.example.com": "", ".example.com": "",
	} {
		for _, withLine := range []bool{true, false} {
			t.Run(fmt.Sprintf("%q with the line: %t", names, withLine), func(t *testing.T) {
				s := site{proxy: nginxSite, files: harness.TodaysFiles, place: aboveSluice}
				if names != "" {
					s.lines.text = "server_name " + names + ";"
				}
				if !withLine {
					s.edit = func(text string) string { return line.ReplaceAllString(text, "") }
				}
				f := h.start(t, s, false)
				f.waitForNode(t)
				// A client's own header must neither protect nor open the site.
				for _, claimed := range []string{"", apiHost, wwwHost} {
					for _, host := range []string{apiHost, wwwHost} {
						res, reached, err := f.send(t, hostsRequest{host: host, path: "/orders", key: f.Writer.Secret, header: map[string]string{"X-Forwarded-Site": claimed}})
						if want := withLine && host == passing; err != nil || reached != want {
							t.Errorf("a customer of %s who claims %q: got %v and %v, want it to pass: %t", host, claimed, res, err, want)
						}
					}
				}
			})
		}
	}
}

// TestForwardAuth_SiteInRetries_Long lets two nodes fail, so that the last attempt decides.
func TestForwardAuth_SiteInRetries_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	h := startTwoHosts(t)
	for _, proxy := range []*siteProxy{nginxSite, nginxWhole, caddySite} {
		t.Run(proxy.name, func(t *testing.T) {
			nodes, _ := standIns(t, h.Cluster.URLs[0], true)
			failing := *h.Protected
			failing.Cluster = &harness.Cluster{URLs: nodes}
			f := hostsFront{twoHosts: h, url: namedSite(t, proxy).listen(t, &failing)}
			f.wantHonestAPI(t)
			for range 3 { // each node gets a first attempt
				f.wantWWW(t, http.StatusForbidden, "site_mismatch")
			}
		})
	}
}

// TestForwardAuth_ProbeOfHosts_Long probes a site that any host reaches, and then one with a public site beside it.
func TestForwardAuth_ProbeOfHosts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	// The probe calls the proxy by its address.
	byAddress := strings.NewReplacer(apiHost, "127.0.0.1")
	h := startTwoHosts(t, strings.Replace(byAddress.Replace(hostRoutes), "triggers:write", "triggers:read", 1))
	// This site claims that its application tells hosts apart.
	anyHost := site{proxy: nginxSite, files: harness.TodaysFiles, edit: func(text string) string { return replaceOnce(t, text, "$server_name", "$host") }}
	out := h.WantProbe(t, "open_to_other_host", anyHost.listen(t, h.Protected)+"/orders")
	if want := "/orders with Host: " + wwwHost; !strings.Contains(out, want) || strings.Contains(out, "with Host: "+freeHost) {
		t.Errorf("the finding lacks %q, or names a host that needs a key:\n%s", want, out)
	}
	both := site{proxy: nginxSite, files: harness.TodaysFiles, edit: func(text string) string {
		return byAddress.Replace(h.withWWW(t, nginxSite, named(t, nginxSite, text)))
	}}
	if out := h.WantProbe(t, "", both.listen(t, h.Protected)+"/orders"); !strings.Contains(out, "cannot tell whether your application has responded") {
		t.Errorf("no note names the public site:\n%s", out)
	}
}
