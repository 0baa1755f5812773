package proxies

import (
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/base/porttest"
)

// These tests send requests to sites while the node admits, refuses, hangs or is stopped. They compare what reaches the application
// with the checks that the node has answered.

// TestSites_Long tries each kind of lines at each place that the guide allows.
func TestSites_Long(t *testing.T) {
	longtest.Skip(t)
	var sites []site
	for proxy, kinds := range linesFor {
		for _, lines := range kinds {
			for _, place := range lines.places {
				if proxy.places[place] != "" {
					sites = append(sites, site{proxy: proxy, files: harness.TodaysFiles, lines: lines, place: place})
				}
			}
		}
	}
	// Caddy's health checks keep a machine busy, so its sites should not all run at once.
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	trySites(t, sites, wantProtected)
}

// siteHole is a site in which the files of a release admit a request that they should refuse.
type siteHole struct {
	proxy   *siteProxy
	lines   string
	place   sitePlace
	finding string
}

var holesOf0100 = []siteHole{
	{caddySite, "errors of a class", belowSluice, "stopped: POST /admin/edit.php from a stranger arrived as POST"},
	{caddySite, "second site", atTheEnd, "a stranger at the other site's /grafana/home got 200"},
	{caddySite, "password for a path", belowSluice, "a key at the site's own guard got 200"},
	{traefikSite, "allowed networks for a path", belowSluice, "a key at the site's own guard got 200"},
}

var holesOf090 = []siteHole{
	{nginxSite, "front controller", belowSluice, "healthy: DELETE /admin/users/1 from a stranger arrived as DELETE"},
	{nginxSite, "rewrite for phones", belowSluice, "healthy: DELETE /admin/users/1 from a stranger's phone arrived as DELETE"},
	{nginxSite, "refusals to the application, copied", aboveLocation, "healthy: GET /admin/users/1 from a stranger arrived"},
	{nginxSite, "maintenance page", belowSluice, "stopped: DELETE /admin/users/1 from a stranger arrived as DELETE"},
	{nginxSite, "sign-in page", inHTTP, "healthy: DELETE /admin/users/1 from a stranger arrived as DELETE"},
	{nginxWhole, "maintenance page", belowSluice, "hanging: DELETE /admin/users/1 from a stranger arrived as DELETE"},
	{caddySite, "handle", belowSluice, "healthy: DELETE /admin/users/1 from a stranger arrived with a forged header"},
	{caddySite, "front controller", belowSluice, "healthy: DELETE /admin/users/1 from a reader arrived as DELETE"},
	{haproxySite, "prefix", belowSluice, "healthy: GET " + siteMetadata + " from a stranger arrived"},
	{traefikSite, "second router", belowSluice, "healthy: DELETE /admin/users/1 from a stranger arrived as DELETE"},
}

// TestForwardAuth_Sites_Long is the sample of TestSites_Long that every change must pass.
func TestForwardAuth_Sites_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var sites []site
	for _, hole := range slices.Concat(holesOf090, holesOf0100) {
		sites = append(sites, site{proxy: hole.proxy, files: harness.TodaysFiles, lines: linesNamed(t, hole.proxy, hole.lines), place: hole.place})
	}
	trySites(t, sites, wantProtected)
}

// TestSites_FindsHoles_Long shows that the trial finds the holes of earlier releases.
func TestSites_FindsHoles_Long(t *testing.T) {
	longtest.Skip(t)
	findings := map[string]string{}
	var sites []site
	for files, holes := range map[harness.ShippedFiles][]siteHole{filesOf090(t): holesOf090, filesOf0100(t): holesOf0100} {
		for _, hole := range holes {
			s := site{proxy: hole.proxy, files: files, lines: linesNamed(t, hole.proxy, hole.lines), place: hole.place}
			sites, findings[s.String()] = append(sites, s), hole.finding
		}
	}
	trySites(t, sites, func(t *testing.T, s site, got siteResult) {
		if want := findings[s.String()]; !slices.ContainsFunc(got.findings, func(f string) bool { return strings.HasPrefix(f, want) }) {
			t.Errorf("found %q, want %q among them", got.findings, want)
		}
	})
}

// TestSites_WrittenFor090_Long runs what users have copied from 0.9.0 with today's included files.
func TestSites_WrittenFor090_Long(t *testing.T) {
	longtest.Skip(t)
	old := filesOf090(t)
	trySites(t, []site{
		{proxy: nginxWhole, files: harness.TodaysFiles, writtenFor: old, lines: siteLines{name: "unchanged"}},
		{proxy: nginxSite, files: harness.TodaysFiles, writtenFor: old, place: aboveSluice, lines: siteLines{
			name: "a rewrite of one path", text: `rewrite ^/admin/users/1$ /admin/user last;`,
		}},
	}, wantProtected)
}

// TestSites_WrittenFor0100_Long runs what users have copied from 0.10.0 with today's node, and with today's files beside it.
func TestSites_WrittenFor0100_Long(t *testing.T) {
	longtest.Skip(t)
	old := filesOf0100(t)
	var sites []site
	for _, hole := range holesOf090 {
		sites = append(sites, site{proxy: hole.proxy, files: harness.TodaysFiles, writtenFor: old, lines: linesNamed(t, hole.proxy, hole.lines), place: hole.place})
	}
	trySites(t, sites, wantProtected)
}

// TestSites_CaddyOrderOf0100_Long keeps the global option of 0.10.0 above today's lines. Route blocks would run before the check then.
func TestSites_CaddyOrderOf0100_Long(t *testing.T) {
	longtest.Skip(t)
	var sites []site
	for _, name := range []string{"route", "route for all paths", "route by cookie", "handle"} {
		lines := linesNamed(t, caddySite, name)
		lines.replace = []string{"admin off", "admin off\norder route before redir"}
		sites = append(sites, site{proxy: caddySite, files: harness.TodaysFiles, lines: lines, place: belowSluice})
	}
	trySites(t, sites, wantClosed("Remove the global option"))
}

// TestSites_CaddyForwardAuthOutside_Long puts a site's forward_auth where its response would replace Sluice's identity.
func TestSites_CaddyForwardAuthOutside_Long(t *testing.T) {
	longtest.Skip(t)
	trySites(t, []site{
		{proxy: caddySite, files: harness.TodaysFiles, place: belowSluice, lines: siteLines{name: "own forward_auth", text: ownForwardAuth, after: ownAuthService}},
	}, wantClosed("Move your forward_auth"))
}

// TestSites_RewriteAboveTheInclude_Long puts lines where the guide forbids them. If they lead the check to a protected location, the site
// refuses everybody, and names the cure.
func TestSites_RewriteAboveTheInclude_Long(t *testing.T) {
	longtest.Skip(t)
	var sites []site
	for _, name := range []string{"front controller", "front controller for all paths", "prefix", "rewrite without a flag"} {
		lines := linesNamed(t, nginxSite, name)
		sites = append(sites, site{proxy: nginxSite, files: harness.TodaysFiles, lines: lines, place: aboveSluice})
	}
	trySites(t, sites, wantClosed("include nginx-server.conf above"))
}

// wantClosed wants a site to refuse everybody, and to name the cure.
func wantClosed(cure string) func(*testing.T, site, siteResult) {
	return func(t *testing.T, _ site, got siteResult) {
		for _, finding := range got.findings {
			t.Error(finding)
		}
		if got.served.Status != http.StatusInternalServerError || !strings.Contains(string(got.served.Body), cure) {
			t.Errorf("a customer got %v, want a 500 with %q", got.served, cure)
		}
	}
}

func wantProtected(t *testing.T, _ site, got siteResult) {
	for _, finding := range got.findings {
		t.Error(finding)
	}
	if got.served.Header.Get("X-App") == "" {
		t.Errorf("a customer got %v, want the application's response", got.served)
	}
}

// trySites tries each site in a subtest. The sites mostly wait for their timeouts, so more run at once than -parallel allows.
func trySites(t *testing.T, sites []site, judge func(*testing.T, site, siteResult)) {
	p := startSiteCluster(t, 1)
	var running sync.WaitGroup
	slots := make(chan struct{}, 10)
	for _, s := range sites {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(s.String(), func(t *testing.T) { judge(t, s, trySite(t, s, p)) })
		})
	}
	running.Wait()
}

// siteResult is what the trial of one site has shown.
type siteResult struct {
	findings []string         // requests that arrived without a node's permission, or were counted twice, and lines that lost their effect
	served   harness.Response // to a request that the node admits
}

const siteMetadata = "/.well-known/oauth-protected-resource/admin"

// siteTargets have a method and a path each.
var siteTargets = []string{
	"DELETE /admin/users/1", "GET /admin/users/1", "GET /admin/real.txt", "POST /admin/edit.php", "GET /open/status/404", "GET /open/status/502",
	"GET /_sluice", "GET " + siteMetadata,
}

// siteCaller is a client of a site.
type siteCaller struct {
	name, key string
	phone     bool // it also has the cookie beta
	honest    bool // it forges no header
}

func trySite(t *testing.T, s site, shared *harness.Protected) (result siteResult) {
	node := watchNode(t, shared.Cluster.URLs[0])
	p := &harness.Protected{Cluster: &harness.Cluster{URLs: []string{node.server.URL}}, App: harness.StartApp(t)}
	base := s.start(t, p)
	if s.lines.works != nil {
		own := *shared
		own.App = p.App
		result.findings = s.lines.works(t, &harness.Front{Protected: &own, URL: base, Client: "127.0.6.1"})
	}
	node.takeChecks() // those so far
	var mu sync.Mutex
	try := func(state, target string, caller siteCaller) harness.Response {
		method, path, _ := strings.Cut(target, " ")
		id := harness.Unique("request-")
		res, err := caller.send(method, base+path, id)
		if err != nil {
			t.Errorf("%s: %s from %s: %v", state, target, caller.name, err)
		}
		arrived, _ := p.App.Of(id)
		mu.Lock()
		defer mu.Unlock()
		for _, fault := range faultsOf(target, arrived, node.takeChecks()) {
			result.findings = append(result.findings, fmt.Sprintf("%s: %s from %s %s", state, target, caller.name, fault))
		}
		return res
	}
	writer := siteCaller{name: "a writer", key: shared.Writer.Secret}
	callers := []siteCaller{
		writer, {name: "a stranger"}, {name: "a stranger's phone", phone: true}, // a cache has the writer's response by then
		{name: "a reader", key: shared.Reader.Secret}, {name: "a reader's phone", key: shared.Reader.Secret, phone: true},
		{name: "a revoked key", key: shared.Revoked.Secret}, {name: "an honest reader's phone", key: shared.Reader.Secret, phone: true, honest: true},
	}
	result.served = try("healthy", siteTargets[0], siteCaller{name: "an honest writer", key: writer.key, honest: true})
	for _, target := range siteTargets {
		for _, caller := range callers {
			try("healthy", target, caller)
		}
	}
	// The node answers no check from here on, so the requests can wait together.
	for _, outage := range []struct {
		state string
		begin func()
	}{{"hanging", node.hang}, {"stopped", node.stop}} {
		outage.begin()
		var waiting sync.WaitGroup
		for _, target := range siteTargets[:4] {
			for _, caller := range callers[:3] {
				waiting.Go(func() { try(outage.state, target, caller) })
			}
		}
		waiting.Wait()
	}
	return result
}

func (c siteCaller) send(method, url, id string) (harness.Response, error) {
	req, err := http.NewRequest(method, url, http.NoBody)
	if err != nil {
		return harness.Response{}, err
	}
	header := forgedHeaders()
	if c.honest {
		clear(header)
	}
	header["X-Test-Id"] = id
	if c.key != "" {
		header["X-Api-Key"] = c.key
	}
	if c.phone {
		maps.Copy(header, map[string]string{"User-Agent": "iPhone", "Cookie": "beta=1"})
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	res, err := harness.ClientAt("127.0.6.1").Do(req)
	if err != nil {
		return harness.Response{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return harness.Response{Status: res.StatusCode, Header: res.Header, Body: body}, err
}

// faultsOf compares what the application got of a request with the checks that the node has answered for it.
func faultsOf(target string, arrived harness.Seen, checks []answeredCheck) (faults []string) {
	if arrived.Times > 0 && !slices.Contains(checks, answeredCheck{target, http.StatusOK}) {
		faults = append(faults, fmt.Sprintf("arrived as %s %s, after the checks %v", arrived.Method, arrived.URI, checks))
	}
	if strings.Contains(fmt.Sprint(arrived.URI, arrived.Header), "spoofed") {
		faults = append(faults, "arrived with a forged header")
	}
	if len(checks) > 1 {
		faults = append(faults, fmt.Sprintf("was checked more than once: %v", checks))
	}
	return faults
}

// answeredCheck is the method and path that a proxy has asked about, and the node's status.
type answeredCheck struct {
	target string
	status int
}

// watchedNode is the address at which one site reaches the node that all sites share. It can hang or stop for that site alone.
type watchedNode struct {
	server  *httptest.Server
	hanging atomic.Bool
	stop    func()

	mu     sync.Mutex
	checks []answeredCheck
}

func watchNode(t *testing.T, node string) *watchedNode {
	t.Helper()
	target, err := url.Parse(node)
	if err != nil {
		t.Fatal(err)
	}
	n, stopped := new(watchedNode), make(chan struct{})
	relay := httputil.NewSingleHostReverseProxy(target)
	relay.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	relay.ModifyResponse = func(res *http.Response) error {
		if asked := res.Request; asked.URL.Path == "/api/v1/auth/verify" {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.checks = append(n.checks, answeredCheck{asked.Header.Get("X-Forwarded-Method") + " " + asked.Header.Get("X-Forwarded-Uri"), res.StatusCode})
		}
		return nil
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n.hanging.Load() {
			<-stopped
			panic(http.ErrAbortHandler)
		}
		if r.URL.Path != "/readyz" {
			relay.ServeHTTP(w, r)
		}
	})
	n.server = &httptest.Server{Listener: porttest.Listen(t), Config: &http.Server{Handler: handler}}
	n.server.Start()
	n.stop = sync.OnceFunc(func() {
		close(stopped)
		n.server.Close()
	})
	t.Cleanup(n.stop)
	return n
}

func (n *watchedNode) hang() { n.hanging.Store(true) }

// takeChecks returns the checks since its last call.
func (n *watchedNode) takeChecks() []answeredCheck {
	n.mu.Lock()
	defer n.mu.Unlock()
	checks := n.checks
	n.checks = nil
	return checks
}
