package systemtest

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/longtest"
)

// wantProbe runs `sluice probe` at the first node, and compares the codes of its findings. It returns what the command has printed.
func (p *protected) wantProbe(t *testing.T, codes string, urls ...string) string {
	t.Helper()
	stdout, stderr, err := p.cluster.command(t, 1, append([]string{"probe", "--output", "json", "--key", p.reader.secret}, urls...)...)
	var report struct{ Findings []struct{ Code string } }
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	var got []string
	for _, f := range report.Findings {
		got = append(got, f.Code)
	}
	exit := 0
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		exit = failed.ExitCode()
	}
	if !slices.Equal(got, strings.Fields(codes)) || exit != min(len(got), 1) {
		t.Errorf("the probe has found %q with the exit code %d, want %q:\n%s", got, exit, codes, stdout)
	}
	return stdout
}

// startProbedCluster starts nodes with siteRoutes. They forward no preflights, because the application ignores the method.
func startProbedCluster(t *testing.T, nodes int, variables ...string) *protected {
	t.Helper()
	own := []string{siteRoutes, "SLUICE_LIMITS__POLICIES=[]", "SLUICE_CORS__FORWARD_PREFLIGHTS=false"}
	return protect(t, startCluster(t, options{nodes: nodes, variables: slices.Concat(protectedRoutes, own, variables)}))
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
			p.wantProbe(t, hole.codes, s.start(t, p))
			s.files = todaysFiles
			p.wantProbe(t, "", s.start(t, p))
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
	for _, node := range slices.Repeat(p.cluster.urls, 2) {
		load.Go(func() {
			// These look like the requests of another probe.
			header := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/open?sluice-probe=LBQ2YV7K4MZXW3TD6HRJ5NCFPA-1"}
			for !stop.Load() {
				if res, err := send(node, request{path: "/api/v1/auth/verify", header: header}); err != nil || res.status != http.StatusOK {
					t.Errorf("another client got %v, %v", res, err)
					return
				}
			}
		})
	}
	for _, kind := range proxyKinds {
		t.Run(kind.name, func(t *testing.T) {
			if out := p.wantProbe(t, "", kind.start(t, p, false)); !strings.Contains(out, p.reader.id) {
				t.Errorf("no record has the key:\n%s", out)
			}
		})
	}
	t.Run(nginxSite.name, func(t *testing.T) { p.wantProbe(t, "", site{proxy: nginxSite, files: todaysFiles}.start(t, p)) })
}

// TestProbe_Mistakes_Long makes an operator's mistakes with nginx, in front of the gateway and with forward auth.
func TestProbe_Mistakes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	app := startApp(t)
	route := fmt.Sprintf(`SLUICE_ROUTES=[{ name = "api", path = "/api", upstream = "http://%s", rules = [{ methods = ["*"] }] }]`, app.address)
	p := protect(t, startCluster(t, options{nodes: 1, variables: append(slices.Clone(protectedRoutes), route, "SLUICE_LIMITS__POLICIES=[]")}))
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
			s := site{proxy: nginxSite, files: todaysFiles, lines: siteLines{name: tt.name, text: tt.lines}, place: belowSluice}
			p.wantProbe(t, tt.codes, s.start(t, p))
		})
	}
}

// TestProbe_BeforeGateway_Long probes the guide's sites in front of a node with the default limits.
func TestProbe_BeforeGateway_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	p := protect(t, startCluster(t, options{nodes: 1}))
	for name, url := range gatewaySites(t, p.cluster.urls[0]) {
		// The requests without a valid key use up the address's limit.
		if out := p.wantProbe(t, "", url); !strings.Contains(out, p.reader.id) {
			t.Errorf("behind %s, no record has the key:\n%s", name, out)
		}
	}
}

// TestProbe_NodesThatCannotTell_Long probes while a cluster of 0.9.0 is upgraded, and while a node hangs.
func TestProbe_NodesThatCannotTell_Long(t *testing.T) {
	longtest.Skip(t)
	sources := sourcesOf(t, "1ad7dedb")
	old := filepath.Join(sources, "sluice-0.9.0")
	if err := sluicetest.Compile(t.Context(), sources, "-buildvcs=false", "-o", old, "./cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	t.Parallel()
	c := control{startCluster(t, options{binary: old, dir: t.TempDir(), variables: wide}), t}
	p := protect(t, c.cluster)
	const path = "/api/v1/triggers"
	if _, stderr, err := c.command(t, 1, "probe", c.urls[0]+path); err == nil || !strings.Contains(stderr, "too old for the probe") {
		t.Errorf("at a node of 0.9.0, got %v and %q", err, stderr)
	}
	c.program = binary
	c.restart(1, 2)
	if out := p.wantProbe(t, "node_too_old", c.urls[2]+path); !strings.Contains(out, `"node3"`) {
		t.Errorf("the probe does not name node3:\n%s", out)
	}
	c.restart(3)
	p.wantProbe(t, "", c.urls[2]+path)
	c.signal(syscall.SIGSTOP, 3)
	defer c.signal(syscall.SIGCONT, 3)
	p.wantProbe(t, "node_missing", c.urls[1]+path)
}

// TestProbe_NodeThatRefusesEverybody_Long probes a node that has restarted without a file that its settings need.
func TestProbe_NodeThatRefusesEverybody_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	upstream := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(upstream.Close)
	dir := t.TempDir()
	authority, settings := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "settings.toml")
	writeExample(t, authority, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: upstream.Certificate().Raw})))
	writeExample(t, settings, fmt.Sprintf("[[routes]]\npath = \"/app\"\nupstream = %q\nupstream_ca_file = %q\nrules = [{ methods = [\"*\"] }]\n",
		upstream.URL, authority))
	c := control{startCluster(t, options{nodes: 1, dir: t.TempDir()}), t}
	p := protect(t, c.cluster)
	c.run(1, "settings", "apply", settings, "--yes")
	c.end(syscall.SIGTERM, 1)
	if err := os.Remove(authority); err != nil {
		t.Fatal(err)
	}
	c.startNode(t, 1)
	eventually(t, readyWithin, "the node is alive", func() error {
		_, err := send(c.urls[0], request{path: "/livez"})
		return err
	})
	p.wantProbe(t, "undecided", c.urls[0]+"/app")
}
