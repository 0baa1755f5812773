package cli_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// probing is a cluster whose gateway has a route for each place of a key.
type probing struct {
	*nodetest.Cluster
	t   *testing.T
	key string
}

var keyPlaces = []string{"x-api-key", "authorization", "basic", "scheme:Token", "header:X-Token"}

func startProbing(t *testing.T, nodes int) *probing {
	t.Helper()
	upstream := "http://" + clitest.Listener(t, func(http.ResponseWriter, *http.Request) {})
	routes := fmt.Sprintf(`{ name = "app", path = "/", upstream = %q, rules = [{ methods = ["*"] }] }`, upstream)
	for n, place := range keyPlaces {
		routes += fmt.Sprintf(`, { path = "/place%d", upstream = %q, credentials = ["query:key", %q], rules = [{ methods = ["*"] }] }`, n, upstream, place)
	}
	routed, err := config.DefaultsWith([]string{"SLUICE_ROUTES=[" + routes + "]"})
	if err != nil {
		t.Fatal(err)
	}
	p := &probing{t: t, Cluster: nodetest.Start(t, nodes, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Routes = routed.Routes
	}))}
	stdout, stderr, code := clitest.Run(t, nil, "key", "create", "probe", "--admin", p.admin())
	if code != cli.ExitDone {
		t.Fatal(stderr)
	}
	p.key = strings.TrimSpace(stdout)
	return p
}

func (p *probing) admin() string { return p.Members[0].Node.AdminAddr().String() }

// want runs a probe with the key, and checks the codes of its findings, its exit code, and that it keeps the key secret. It returns the output.
func (p *probing) want(codes string, args ...string) string {
	p.t.Helper()
	stdout, stderr, code := clitest.Run(p.t, nil, append([]string{"probe", "--output", "json", "--admin", p.admin(), "--key", p.key}, args...)...)
	var report struct{ Findings []struct{ Code string } }
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		p.t.Fatalf("%v: %s%s", err, stdout, stderr)
	}
	var got []string
	for _, f := range report.Findings {
		got = append(got, f.Code)
	}
	if !slices.Equal(got, strings.Fields(codes)) || code != min(len(got), cli.ExitFailed) {
		p.t.Errorf("probe %v: found %v with the exit code %d, want %q:\n%s", args, got, code, codes, stdout)
	}
	if strings.Contains(stdout+stderr+p.Log(), p.key) {
		p.t.Errorf("the key is in the output or in the nodes' log:\n%s%s", stdout, stderr)
	}
	return stdout
}

// passTo returns a proxy for a node's gateway. It sends no forwarding headers.
func passTo(t *testing.T, m *nodetest.Member) http.Handler {
	target, err := url.Parse(nodetest.PublicURL(m))
	if err != nil {
		t.Fatal(err)
	}
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
}

func TestProbe_OfOneNode(t *testing.T) {
	t.Parallel()
	p := startProbing(t, 1)
	gateway := nodetest.PublicURL(p.Members[0])

	stdout, stderr, code := clitest.Run(t, nil, "probe", gateway, "--admin", p.admin(), "--key", p.key)
	paths := 2 * (1 + len(keyPlaces))
	// The node also refuses each preflight, and each request below /index.php or for another host.
	for text, want := range map[string]int{
		"node1 admitted it": paths, "refused it with 401 invalid_credential": paths, "refused it with 401": 5 * paths,
		"no_marker": paths, "index_php": paths, "other_host": paths, " preflight ": paths,
		"has found nothing": 1, "cannot see forged identity headers, outages": 1, "No node has admitted": 0,
	} {
		if got := strings.Count(stdout, text); got != want || code != cli.ExitDone {
			t.Errorf("%q occurs %d times, want %d; the exit code is %d:\n%s%s", text, got, want, code, stdout, stderr)
		}
	}
	if stdout, _, _ := clitest.Run(t, nil, "probe", gateway+"/a", "--admin", p.admin(), "--key", "probe"); !strings.Contains(stdout, "No node has admitted the key") {
		t.Errorf("with a key's name in place of the key, got %s", stdout)
	}

	secure := httptest.NewTLSServer(passTo(t, p.Members[0]))
	t.Cleanup(secure.Close)
	authority := filepath.Join(t.TempDir(), "ca.pem")
	nodetest.WriteFiles(t, map[string][]byte{authority: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})})
	p.want("", secure.URL+"/a", "--ca-file", authority)
	p.want("no_response", secure.URL+"/a")

	elsewhere := clitest.Listener(t, func(http.ResponseWriter, *http.Request) { t.Error("the probe has followed a redirect") })
	p.want("unchecked", "http://"+clitest.Listener(t, http.RedirectHandler("http://"+elsewhere, http.StatusFound).ServeHTTP)+"/a")

	echo := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, r.Header.Get("X-API-Key")+"\r\n")
	})
	p.want("no_response", "http://"+echo+"/a?key="+p.key)

	hanging := clitest.Listener(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	p.want("no_response", "http://"+hanging+"/a", "--timeout", "8s")

	var begun adminapi.ProbeBegun
	if err := nodetest.AdminPost(p.Members[0], "/v1/probes/begin", adminapi.Probe{ID: "guessable"}, &begun); !nodetest.Refused(err, "invalid_input", "id must be") {
		t.Errorf("a short id: %v", err)
	}
	for n := range requestlog.MaxProbes { // all fit, because the command has ended its probes
		err := nodetest.AdminPost(p.Members[0], "/v1/probes/begin", adminapi.Probe{ID: fmt.Sprintf("%016d", n)}, &begun)
		if err != nil || len(begun.IncompleteNodes) > 0 {
			t.Fatalf("probe %d: %v, %+v", n, err, begun.ProbeGaps)
		}
	}
	p.want("records_lost", gateway+"/a")
}

func TestProbe_OfACluster(t *testing.T) {
	t.Parallel()
	p := startProbing(t, 3)
	var turn atomic.Uint32
	nodes := []http.Handler{passTo(t, p.Members[0]), passTo(t, p.Members[1]), passTo(t, p.Members[2])}
	balancer := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) { nodes[turn.Add(1)%3].ServeHTTP(w, r) })
	if out := p.want("", "http://"+balancer); !strings.Contains(out, "node1") || !strings.Contains(out, "node2") || !strings.Contains(out, "node3") {
		t.Errorf("got %s, want records of all nodes", out)
	}
	p.Stop(2)
	if out := p.want("node_missing", nodetest.PublicURL(p.Members[1])+"/a"); !strings.Contains(out, `"node3"`) {
		t.Errorf("got %s, want the name of the stopped node", out)
	}
}

func TestProbe_RefusesBeforeItSends(t *testing.T) {
	t.Parallel()
	const secret = "sk_live_secret"
	empty := filepath.Join(t.TempDir(), "empty.pem")
	nodetest.WriteFiles(t, map[string][]byte{empty: nil})
	admin := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { // ends the probe before it calls a site
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, `{"status":403,"code":"forbidden","detail":"the node has refused"}`)
	})
	for line, want := range map[string]struct {
		code int
		text string
	}{
		"":                                                  {cli.ExitUsage, "url"},
		"http://localhost " + secret:                        {cli.ExitUsage, "argument 2 is not a URL"},
		"localhost:8080":                                    {cli.ExitUsage, "argument 1 is not a URL"},
		"http://a:" + secret + "@localhost":                 {cli.ExitUsage, "has a user name"},
		"http://localhost/?sluice-probe=1":                  {cli.ExitUsage, "adds its own"},
		"http://localhost --key=":                           {cli.ExitUsage, "--key"},
		"http://localhost --key " + secret + "\x01":         {cli.ExitUsage, "control character"},
		"https://localhost --ca-file " + empty:              {cli.ExitUsage, "no certificate"},
		"https://localhost --ca-file " + empty + "x":        {cli.ExitUsage, "no such file"},
		"http://site.invalid --key " + secret:               {cli.ExitUsage, "site.invalid unencrypted"},
		"http://site.invalid --yes --key " + secret:         {cli.ExitFailed, "the node has refused"},
		"http://site.invalid":                               {cli.ExitFailed, "the node has refused"},
		"https://site.invalid http://[::1] --key " + secret: {cli.ExitFailed, "the node has refused"},
	} {
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"probe", "--admin", admin}, strings.Fields(line)...)...)
		if code != want.code || !strings.Contains(stderr, want.text) || strings.Contains(stdout+stderr, secret) {
			t.Errorf("%q: got %d and %q, want %+v and no secret", line, code, stdout+stderr, want)
		}
	}
}

func TestProbe_CAFile(t *testing.T) {
	t.Parallel()
	p := startProbing(t, 1)
	secure := httptest.NewTLSServer(passTo(t, p.Members[0]))
	t.Cleanup(secure.Close)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	truncated := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw[:100]})
	for _, tt := range []struct {
		name       string
		prefix     []byte // precedes the site's certificate
		wantCode   int
		wantOutput string
	}{
		{"byte-order mark", []byte("\ufeff"), cli.ExitDone, "has found nothing"},
		{"damaged bundle", truncated, cli.ExitUsage, "ca.pem: line 1: the certificate that begins here is damaged"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "ca.pem")
			nodetest.WriteFiles(t, map[string][]byte{path: slices.Concat(tt.prefix, certificate)})
			stdout, stderr, code := clitest.Run(t, nil, "probe", secure.URL+"/a", "--admin", p.admin(), "--key", p.key, "--ca-file", path)
			if code != tt.wantCode || !strings.Contains(stdout+stderr, tt.wantOutput) {
				t.Errorf("got %d and %q, want %d and %q", code, stdout+stderr, tt.wantCode, tt.wantOutput)
			}
		})
	}
}
