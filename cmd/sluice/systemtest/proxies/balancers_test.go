package proxies

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// This file combines the forward-auth files with the load balancers. balancers_build_test.go starts them.

// unmarkedCommit is 0.13.0, the last release whose checks lack described=1, and whose balancer in the manual lets them pass.
const unmarkedCommit = "aaeb611c"

// storeSettings guard /products by a scope and /paid by credits. The gateway passes /gateway on to the upstream that is filled in.
const storeSettings = `
scopes.resources = ["products", "organizations", "api-keys"]
limits.anonymous.limit = 1000000
limits.api_key.limit = 1000000
limits.policies = [{ name = "credits", algorithm = "balance", by = ["owner"], routes = ["paid"] }]
routes = [
  { name = "open", path = "/open", rules = [{ methods = ["*"], anonymous = true }] },
  { name = "products", path = "/products", rules = [{ methods = ["GET"] }, { methods = ["*"], scopes = ["products:write"] }] },
  { name = "paid", path = "/paid", rules = [{ methods = ["*"] }] },
  { name = "app", path = "/gateway", upstream = %[1]q, rules = [{ methods = ["*"] }] },
  { name = "mail", host = "shop.example.com", path = "/api/v1/auth/verify-email", upstream = %[1]q, rules = [{ methods = ["*"] }] },
]`

// store is a cluster with storeSettings, and its application.
type store struct {
	cluster *harness.Cluster
	app     *harness.App
	// writer has the scope and credits, and reader has neither.
	writer, reader string
}

func openStore(t *testing.T, c *harness.Cluster) *store {
	t.Helper()
	s := &store{cluster: c, app: harness.StartApp(t)}
	c.ApplySettings(t, fmt.Sprintf(storeSettings, "http://"+s.app.Address))
	s.writer, s.reader = c.CreateKey(t, "writer", "--scope", "products:write", "--owner", "acme"), c.CreateKey(t, "reader", "--owner", "globex")
	balance := regexp.MustCompile(`bal_\w+`).FindString(c.Operate(t, 1, "balance", "create", "default", "credits", "--owner", "acme"))
	c.Operate(t, 1, "balance", "grant", balance, "1000000", "--reference", "first")
	return s
}

// startStore starts three nodes of a program, which trust loopback's first address.
func startStore(t *testing.T, program, routesDefault string) *store {
	t.Helper()
	variables := []string{
		"SLUICE_TRUSTED_PROXIES=" + harness.ProxyAddress, "SLUICE_API_HOSTS=127.0.0.1,a", "SLUICE_ROUTES_DEFAULT=" + routesDefault,
		"SLUICE_CORS__FORWARD_PREFLIGHTS=false",
	}
	return openStore(t, harness.StartCluster(t, harness.Options{Binary: program, Variables: variables}))
}

// behind starts a proxy whose checks go to these URLs, and waits until it gets a decision with this status for a public path.
func (s *store) behind(t *testing.T, proxy site, status int, urls ...string) *harness.Front {
	t.Helper()
	p := &harness.Protected{Cluster: &harness.Cluster{URLs: urls}, App: s.app}
	f := &harness.Front{Protected: p, URL: proxy.listen(t, p), Client: "127.0.6.1"}
	harness.Eventually(t, 3*harness.ReadyWithin, "the proxy gets decisions", func() error {
		if res, err := harness.Send(f.URL, harness.Request{Path: "/open"}); err != nil || res.Status != status {
			return fmt.Errorf("got %v and %v, want %d", res, err, status)
		}
		return nil
	})
	return f
}

// wantGuarded sends the requests of a stranger, of a key without the scope, and of a key without credits. A refusal must stop each.
func (s *store) wantGuarded(t *testing.T, f *harness.Front) {
	t.Helper()
	claims := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/open", "X-Original-URL": "http://a/open", "X-Original-Method": "GET"}
	for _, r := range []harness.Request{
		{Method: "DELETE", Path: "/products"},
		{Method: "DELETE", Path: "/products", Header: claims},
		{Method: "DELETE", Path: "/products?described=0"},
		{Method: "DELETE", Path: "/products", Key: s.reader},
		{Method: "GET", Path: "/paid", Key: s.reader},
	} {
		res, _, reached := f.Get(t, f.Client, r)
		if reached || !slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden}, res.Status) {
			t.Errorf("%s %s, with a key %v: got %v, and it has reached the application: %v", r.Method, r.Path, r.Key != "", res, reached)
		}
	}
}

// wantWorking is wantGuarded for a site at which good requests pass.
func (s *store) wantWorking(t *testing.T, f *harness.Front) {
	t.Helper()
	s.wantGuarded(t, f)
	own := map[string]string{"Host": "shop.example.com", "X-Author": "Ada", "X-Authorization": "the application's own"}
	// The client's query is not the check's.
	for _, r := range []harness.Request{{Method: "DELETE", Path: "/products?scope=none:such&described=0"}, {Method: "GET", Path: "/paid"}} {
		r.Key, r.Header = s.writer, own
		_, seen := f.Want(t, r, http.StatusOK)
		for name, want := range map[string]string{"X-Auth-Owner": "acme", "X-Author": own["X-Author"], "X-Authorization": own["X-Authorization"]} {
			if got := seen.Header.Get(name); got != want {
				t.Errorf("%s: the application got %q in %s, want %q", r.Path, got, name, want)
			}
		}
	}
}

// TestBalancers_AdmitNoStranger_Long puts each balancer between each proxy and three nodes. One of the two may be that of 0.13.0.
func TestBalancers_AdmitNoStranger_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old, today := unmarkedFiles(t), harness.TodaysFiles
	for _, routesDefault := range []string{"deny", "allow"} {
		t.Run(routesDefault, func(t *testing.T) {
			t.Parallel()
			s := startStore(t, harness.Binary(), routesDefault)
			for _, b := range balancers {
				for name, pair := range map[string][2]harness.ShippedFiles{"new": {today, today}, "old proxy": {today, old}, "old balancer": {old, today}} {
					if b.keepsPath && name != "new" {
						continue
					}
					t.Run(b.name+"/"+name, func(t *testing.T) {
						url, status := b.start(t, pair[0], s.cluster.URLs), http.StatusForbidden
						if b.keepsPath {
							status = http.StatusOK
						}
						eachProxy(t, pair[1], func(t *testing.T, proxy site) { s.wantGuarded(t, s.behind(t, proxy, status, url)) })
					})
				}
			}
		})
	}
}

// TestBalancers_ChecksAsTheManualSays_Long follows the table "Forward auth" of docs/start/cluster.md.
func TestBalancers_ChecksAsTheManualSays_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	program := harness.Binary()
	t.Run("plain HTTP", func(t *testing.T) {
		t.Parallel()
		s := startStore(t, program, "deny")
		for _, files := range []harness.ShippedFiles{harness.TodaysFiles, unmarkedFiles(t)} {
			eachProxy(t, files, func(t *testing.T, proxy site) {
				f := s.behind(t, proxy, http.StatusOK, s.cluster.URLs...)
				if files == harness.TodaysFiles {
					s.wantWorking(t, f)
				} else {
					s.wantGuarded(t, f)
				}
			})
		}
	})
	t.Run("HTTPS", func(t *testing.T) {
		t.Parallel()
		const trusted, stranger = "127.0.0.10", "127.0.0.11"
		nodes := harness.NewHTTPSSiteWith(t, program, 3, harness.NinetyDays, harness.SiteName)
		nodes.Cmd.Env = append(nodes.Cmd.Env, "SLUICE_TRUSTED_PROXIES="+harness.BalancerHost+","+trusted)
		nodes.Program = program
		nodes.StartAll()
		nodes.WaitCertificate(nil)
		nodes.WaitCleanStatus()
		s, authority := openStore(t, nodes.Cluster), filepath.Join(t.TempDir(), "root.pem")
		harness.WriteExample(t, authority, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: nodes.Authority.Root.Raw})))
		tunnel, untrusted := startTunnel(t, nodes.Front, authority, trusted), startTunnel(t, nodes.Front, authority, stranger)
		eachProxy(t, harness.TodaysFiles, func(t *testing.T, proxy site) {
			s.wantWorking(t, s.behind(t, proxy, http.StatusOK, tunnel))
			s.wantGuarded(t, s.behind(t, proxy, http.StatusForbidden, untrusted))
		})
	})
}

// startTunnel runs the tunnel of docs/reference/forward-auth.md from a source address to the address to, and returns its URL.
func startTunnel(t *testing.T, to, authority, source string) string {
	t.Helper()
	printed := harness.ReadPage(t, "docs/reference/forward-auth.md").Blocks("haproxy")[0].Text
	local := strings.NewReplacer("127.0.0.1:8080-8082", "127.0.0.1:8000", "api.example.com:443", to+" source "+source, "@system-ca", authority)
	return "http://" + harness.StartServer(t, local.Replace(printed), harness.NeedProgram(t, "haproxy"), "-db", "-n", "200", "-f")
}

// TestBalancers_RefuseOnlyChecks_Long sends calls straight to each balancer that removes a check's path.
func TestBalancers_RefuseOnlyChecks_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const verify = "/api/v1/auth/verify"
	s := startStore(t, harness.Binary(), "allow")
	for _, b := range slices.DeleteFunc(slices.Clone(balancers), func(b balancer) bool { return b.keepsPath }) {
		t.Run(b.name, func(t *testing.T) {
			url := b.start(t, harness.TodaysFiles, s.cluster.URLs)
			user := harness.Register(t, url)
			token := harness.Must(t, url, user.SignInWith(user.Password, ""), http.StatusOK).Field(t, "token")
			harness.Must(t, url, harness.Request{Path: "/api/v1/auth/me", Token: token}, http.StatusOK)
			harness.Must(t, url, harness.Request{Path: verify + "?anonymous=deny", Key: s.reader}, http.StatusOK)
			harness.Must(t, url, harness.Request{Path: verify + "?scope=products:write", Key: s.writer}, http.StatusOK)
			harness.Must(t, url, harness.Request{Path: verify + "?scope=products:write", Key: s.reader}, http.StatusForbidden)
			harness.Must(t, url, harness.Request{Path: verify + "/envoy/open"}, http.StatusOK)
			harness.Must(t, url, harness.Request{Path: "/gateway"}, http.StatusUnauthorized)
			for _, name := range []string{"X-Forwarded-Uri", "x-original-url", "X-ORIGINAL-URI"} {
				for _, path := range []string{"/gateway", "/gateway" + verify, verify + "-email"} {
					r := harness.Request{Path: path, Key: s.reader, Host: "shop.example.com", Header: map[string]string{name: "/x"}}
					if res := harness.Must(t, url, r, http.StatusOK); res.Header.Get("X-App") == "" {
						t.Errorf("%s with %s: got %v, want the application's response", path, name, res)
					}
				}
				for _, target := range []string{
					verify, verify + "?", verify + "?x=%zz", verify + "/nginx", verify + "/", "/api/v1/auth/%76erify", "/%61pi/v1/auth/verify/%6Eginx", "http://a" + verify,
					"/api/v1//auth/verify", "/api/v1/x/../auth/verify", "/api/v1/auth%2Fverify", verify + ";x", verify + "%00", "/API/v1/auth/verify",
				} {
					raw := "GET " + target + " HTTP/1.1\r\nHost: a\r\nConnection: close\r\n" + name + ": /products\r\n\r\n"
					if status, err := statusOf(strings.TrimPrefix(url, "http://"), raw); err != nil || status/100 != 4 {
						t.Errorf("%s with %s: got %d and %v, want a refusal", target, name, status, err)
					}
				}
			}
		})
	}
}

// TestBalancers_AreNamedAsTheCause_Long reads the probe and the status while checks go through the manual's balancer.
func TestBalancers_AreNamedAsTheCause_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	old, today := unmarkedFiles(t), harness.TodaysFiles
	s := startStore(t, harness.Binary(), "deny")
	prober := &harness.Protected{Cluster: s.cluster, Reader: harness.APIKey{Secret: s.writer}}
	for _, tt := range []struct {
		name            string
		balancer, proxy harness.ShippedFiles
		status          int
		code            string
		noted           bool // in the status, which keeps it for the later cases
	}{
		{"the balancer refuses", today, old, http.StatusForbidden, "unchecked", false},
		{"the node refuses a check without described=1", old, old, http.StatusForbidden, "path_lost", true},
		{"the node refuses", old, today, http.StatusForbidden, "path_lost", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			url := manualsBalancer.start(t, tt.balancer, s.cluster.URLs)
			for _, proxy := range shippedProxies {
				t.Run(proxy.name, func(t *testing.T) {
					out := prober.WantProbe(t, tt.code, s.behind(t, site{proxy: proxy, files: tt.proxy}, tt.status, url).URL+"/products")
					if !strings.Contains(out, "load balancer") || strings.Contains(out, `"request_id"`) != (tt.code == "path_lost") {
						t.Errorf("want the balancer in the cure, and records if nodes got the checks:\n%s", out)
					}
				})
			}
		})
		if status := s.cluster.Operate(t, 1, "cluster", "status"); strings.Contains(status, "load balancer") != tt.noted {
			t.Errorf("%s: want the balancer in the status: %v\n%s", tt.name, tt.noted, status)
		}
	}
}

// TestBalancers_LoadBesideForwardAuth_Long gives HAProxy the forward-auth file together with each balancer that readers append to theirs.
func TestBalancers_LoadBesideForwardAuth_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	printed, _ := printedBalancer(t, harness.TodaysFiles)
	for name, text := range map[string]string{"cluster.md": printed, "haproxy-tcp.cfg": harness.RepositoryFile(t, "deploy/haproxy-tcp.cfg")} {
		file := filepath.Join(t.TempDir(), "haproxy.cfg")
		harness.WriteExample(t, file, withOwnName(harness.RepositoryFile(t, "deploy/forward-auth/haproxy.cfg"))+text)
		check := exec.CommandContext(t.Context(), harness.NeedProgram(t, "haproxy"), "-c", "-f", file)
		check.Dir = filepath.Dir(shippedPath(t, harness.TodaysFiles, "haproxy.lua"))
		if out, err := check.CombinedOutput(); err != nil {
			t.Errorf("beside %s: %v\n%s", name, err, out)
		}
	}
}

// withOwnName enables the commented lines of a forward-auth file that serve Sluice's own name.
func withOwnName(text string) string {
	return regexp.MustCompile(`Sluice's own name:\n(\s*#.*\n)+?(\n|\}|$)`).ReplaceAllStringFunc(text, func(block string) string {
		return regexp.MustCompile(`(\n *)# `).ReplaceAllString(block, "$1")
	})
}

// TestForwardAuth_OwnName_Long signs in through the commented lines of each file. They must open nothing else.
func TestForwardAuth_OwnName_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := startSiteCluster(t, 1)
	for _, proxy := range []*siteProxy{nginxWhole, caddySite, haproxySite, traefikSite} {
		t.Run(proxy.name, func(t *testing.T) {
			f := &harness.Front{Protected: p, URL: site{proxy: proxy, files: harness.TodaysFiles, edit: withOwnName}.start(t, p), Client: "127.0.6.2"}
			own := map[string]string{"Host": "auth.example.com", "Content-Type": "application/json", "X-Forwarded-For": "192.0.2.1"}
			login := harness.Request{Method: "POST", Path: "/api/v1/auth/login", Raw: fmt.Sprintf(`{"username":%q,"password":%q}`, p.Owner.Username, p.Owner.Password)}
			f.Want(t, login, http.StatusUnauthorized)
			login.Header = own
			res, _, _ := f.Get(t, f.Client, login)
			sessions, _, _ := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/api/v1/auth/sessions", Token: res.Field(t, "token"), Header: own})
			if !strings.Contains(string(sessions.Body), f.Client) || strings.Contains(string(sessions.Body), own["X-Forwarded-For"]) {
				t.Errorf("the sessions are %v, want the client's own address", sessions)
			}
			f.Want(t, harness.Request{Method: "GET", Path: "/orders", Header: mapWith(forgedHeaders(), "Host", own["Host"])}, http.StatusNotFound)
			f.Want(t, harness.Request{Method: "GET", Path: "/orders", Key: p.Reader.Secret}, http.StatusOK)
		})
	}
}
