package proxies

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startProbedCluster starts nodes with siteRoutes. They forward no preflights, because the application ignores the method.
func startProbedCluster(t *testing.T, nodes int, variables ...string) *harness.Protected {
	t.Helper()
	own := []string{siteRoutes, "SLUICE_LIMITS__POLICIES=[]", "SLUICE_CORS__FORWARD_PREFLIGHTS=false"}
	return harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: nodes, Variables: slices.Concat(protectedRoutes, own, variables)}))
}

// TestForwardAuth_Probe_Long probes sites in which the files of 0.9.0 admit strangers, and then the same sites with today's files.
func TestForwardAuth_Probe_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p, old := startProbedCluster(t, 1), filesOf090(t)
	for _, hole := range []struct {
		proxy *siteProxy
		lines string
		place sitePlace
		codes string
	}{
		{nginxSite, "front controller", belowSluice, "unchecked"},
		{nginxSite, "refusals to the application, copied", aboveLocation, "refusal_ignored"},
		{nginxSite, "sign-in page", inHTTP, "refusal_ignored"},
		{caddySite, "handle", belowSluice, "unchecked"},
		{caddySite, "front controller", belowSluice, "other_path"},
	} {
		s := site{proxy: hole.proxy, lines: linesNamed(t, hole.proxy, hole.lines), place: hole.place}
		t.Run(s.String(), func(t *testing.T) {
			s.files = old
			p.WantProbe(t, hole.codes, s.start(t, p))
			s.files = harness.TodaysFiles
			p.WantProbe(t, "", s.start(t, p))
		})
	}
}

// TestProbe_BusyCluster_Long probes each shipped proxy while three nodes serve other clients, and write access logs.
func TestProbe_BusyCluster_Long(t *testing.T) {
	longtest.Skip(t)
	p := startProbedCluster(t, 3, "SLUICE_ACCESS_LOG__PATH="+filepath.Join(t.TempDir(), "access.log"))
	var load sync.WaitGroup
	var stop atomic.Bool
	defer load.Wait()
	defer stop.Store(true)
	for _, node := range slices.Repeat(p.Cluster.URLs, 2) {
		load.Go(func() {
			// These look like the requests of another probe.
			header := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/open?sluice-probe=LBQ2YV7K4MZXW3TD6HRJ5NCFPA-1"}
			for !stop.Load() {
				if res, err := harness.Send(node, harness.Request{Path: "/api/v1/auth/verify", Header: header}); err != nil || res.Status != http.StatusOK {
					t.Errorf("another client got %v, %v", res, err)
					return
				}
			}
		})
	}
	for _, kind := range harness.ProxyKinds {
		t.Run(kind.Name, func(t *testing.T) {
			if out := p.WantProbe(t, "", kind.Start(t, p, false)); !strings.Contains(out, p.Reader.ID) {
				t.Errorf("no record has the key:\n%s", out)
			}
		})
	}
	t.Run(nginxSite.name, func(t *testing.T) { p.WantProbe(t, "", site{proxy: nginxSite, files: harness.TodaysFiles}.start(t, p)) })
}

// TestProbe_Mistakes_Long makes an operator's mistakes with nginx, in front of the gateway and with forward auth.
func TestProbe_Mistakes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	app := harness.StartApp(t)
	route := fmt.Sprintf(`SLUICE_ROUTES=[{ name = "api", path = "/api", upstream = "http://%s", rules = [{ methods = ["*"] }] }]`, app.Address)
	p := harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: 1, Variables: append(slices.Clone(protectedRoutes), route, "SLUICE_LIMITS__POLICIES=[]")}))
	const gateway = "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_pass http://127.0.0.1:8080;"
	for _, tt := range []struct{ name, lines, codes string }{
		{"the gateway", "location /api/ { " + gateway + " }", ""},
		{"an untrusted proxy before the gateway", "proxy_bind 127.0.0.2; location /api { " + gateway + " }", "untrusted_proxy"},
		{"an untrusted check", "proxy_bind 127.0.0.2;", "untrusted_proxy"},
		{"a check before the gateway", "location /api { INCLUDE proxy_pass http://127.0.0.1:8080; }", "counted_twice"},
		{"a front controller before the gateway", "location /api { rewrite ^ /api/index.php break; " + gateway + " }", ""},
		{"a location without the include", "location /api/ { proxy_pass http://APP; }", "unchecked"},
		{"a dropped connection", "location /api { return 444; }", "no_response"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := site{proxy: nginxSite, files: harness.TodaysFiles, lines: siteLines{name: tt.name, text: tt.lines}, place: belowSluice}
			p.WantProbe(t, tt.codes, s.start(t, p))
		})
	}
}

// TestProbe_BeforeGateway_Long probes the guide's sites in front of a node with the default limits.
func TestProbe_BeforeGateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: 1}))
	for name, url := range harness.GatewaySites(t, p.Cluster.URLs[0]) {
		// The requests without a valid key use up the address's limit.
		if out := p.WantProbe(t, "", url); !strings.Contains(out, p.Reader.ID) {
			t.Errorf("behind %s, no record has the key:\n%s", name, out)
		}
	}
}

func TestProbe_NodeThatHangs_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Dir: t.TempDir(), Variables: harness.Wide}), T: t}
	p := harness.Protect(t, c.Cluster)
	const path = "/api/v1/triggers"
	p.WantProbe(t, "", c.URLs[2]+path)
	c.Signal(syscall.SIGSTOP, 3)
	defer c.Signal(syscall.SIGCONT, 3)
	p.WantProbe(t, "node_missing", c.URLs[1]+path)
}

// TestProbe_NodeThatRefusesEverybody_Long probes a node that has restarted without a file that its settings need.
func TestProbe_NodeThatRefusesEverybody_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	upstream := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(upstream.Close)
	dir := t.TempDir()
	authority, settings := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "settings.toml")
	harness.WriteExample(t, authority, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: upstream.Certificate().Raw})))
	harness.WriteExample(t, settings, fmt.Sprintf("[[routes]]\npath = \"/app\"\nupstream = %q\nupstream_ca_file = %q\nrules = [{ methods = [\"*\"] }]\n",
		upstream.URL, authority))
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Nodes: 1, Dir: t.TempDir()}), T: t}
	p := harness.Protect(t, c.Cluster)
	c.Run(1, "settings", "apply", settings, "--yes", "--prune")
	c.End(syscall.SIGTERM, 1)
	if err := os.Remove(authority); err != nil {
		t.Fatal(err)
	}
	c.StartNode(t, 1)
	harness.Eventually(t, harness.ReadyWithin, "the node is alive", func() error {
		_, err := harness.Send(c.URLs[0], harness.Request{Path: "/livez"})
		return err
	})
	p.WantProbe(t, "undecided", c.URLs[0]+"/app")
}
