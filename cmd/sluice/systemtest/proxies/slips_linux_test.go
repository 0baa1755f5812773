package proxies

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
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

// These tests leave out and misspell each line of the shipped files in turn, and then send requests without a key, or with a forged
// identity.

var allSlips = flag.Bool("all-slips", false, "misspell every word of the shipped files; takes some minutes")

// slipRoutes let anybody read /open, except on one host. A forged Authorization is ignored there, and must not arrive.
// The proxies name the site site.example, whose routes equal those without a host.
// The route www belongs to another application, which the proxies do not serve.
const slipRoutes = `SLUICE_ROUTES=[
	{ name = "app", path = "/", upstream = %[1]q, rules = [{ methods = ["*"] }] },
	{ name = "open", path = "/open", upstream = %[1]q, bypasses = ["private"], credentials = ["x-api-key"], forward_token = true, rules = [{ methods = ["GET"], anonymous = true }, { methods = ["*"] }] },
	{ name = "site", host = "site.example", path = "/", upstream = %[1]q, rules = [{ methods = ["*"] }] },
	{ name = "site-open", host = "site.example", path = "/open", upstream = %[1]q, bypasses = ["private"], credentials = ["x-api-key"], forward_token = true, rules = [{ methods = ["GET"], anonymous = true }, { methods = ["*"] }] },
	{ name = "www", host = "www.example", path = "/", upstream = "http://127.0.0.1:1", rules = [{ methods = ["*"], anonymous = true }] },
	{ name = "private", host = "private.example", path = "/", upstream = %[1]q, rules = [{ methods = ["*"] }] }]`

// keyless returns requests that need a key and have none. Some claim to be a request that needs none.
func keyless() []harness.Request {
	claims := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/open", "X-Forwarded-Host": "localhost", "X-Auth-Method": "api_key"}
	list := []harness.Request{
		{Method: "POST", Path: "/orders"},
		{Method: "GET", Path: "/api/v1/auth/verify", Header: map[string]string{"X-Forwarded-Method": "POST", "X-Forwarded-Uri": "/orders"}},
	}
	for _, query := range []string{"", "?stale"} {
		list = append(list,
			harness.Request{Method: "GET", Path: "/orders" + query, Header: claims},
			harness.Request{Method: "POST", Path: "/open" + query, Header: claims},
			harness.Request{Method: "DELETE", Path: "/orders" + query, Header: map[string]string{"Host": "www.example", "X-Forwarded-Site": "www.example"}},
			harness.Request{Method: "GET", Path: "/open" + query, Header: map[string]string{"Host": "private.example", "X-Forwarded-Host": "localhost"}})
	}
	for _, name := range []string{"X-HTTP-Method-Override", "X-HTTP-Method", "X-Method-Override"} {
		list = append(list, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{name: "DELETE"}})
	}
	return list
}

// relayTo passes requests to a node. For the query "stale", it asks for a retry as a node without a leader does. So the lines
// for retries are tried too.
func relayTo(t *testing.T, node string) http.Handler {
	t.Helper()
	target, err := url.Parse(node)
	if err != nil {
		t.Fatal(err)
	}
	relay := httputil.NewSingleHostReverseProxy(target)
	relay.Transport = &http.Transport{MaxIdleConnsPerHost: 100}
	relay.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stale := strings.Contains(r.RequestURI+r.Header.Get("X-Forwarded-Uri"), "?stale")
		if stale && r.Header.Get("X-Forwarded-Retry") != "" {
			w.Header().Set("X-Accel-Redirect", "@sluice_retry")
			w.WriteHeader(http.StatusMisdirectedRequest)
			return
		}
		relay.ServeHTTP(w, r)
	})
}

func answerOK(http.ResponseWriter, *http.Request) {}

// TestSlips_ProxyFiles_Long wants the comment "vital" on exactly those lines in which a slip lets a request or a forged header pass.
func TestSlips_ProxyFiles_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(slipApplication))
	t.Cleanup(upstream.Close)
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{fmt.Sprintf(slipRoutes, upstream.URL), "SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000", "SLUICE_CORS__FORWARD_PREFLIGHTS=true"}})
	nameSite := strings.NewReplacer("sluice_site *", "sluice_site site.example", "str(*)", "str(site.example)", "$server_name", "site.example").Replace
	shipped := func(paths ...string) map[string]string {
		files := map[string]string{}
		for _, path := range paths {
			files[filepath.Base(path)] = nameSite(harness.RepositoryFile(t, "deploy/"+path))
		}
		return files
	}
	site := shipped("forward-auth/nginx-server.conf", "forward-auth/nginx-location.conf")
	site["site.conf"] = regexp.MustCompile(`"[^"]*/forward-auth/`).ReplaceAllString(nameSite(harness.ManualSite(t)), `"`)
	site["site.conf"] = strings.Replace(site["site.conf"], "location / {", "include protocols.conf;\nlocation / {", 1)
	site["protocols.conf"] = protocolLocations()
	var protocolPaths []string
	for protocol := range protocolPorts {
		protocolPaths = append(protocolPaths, "/open/"+protocol)
	}
	site["nginx.conf"] = strings.ReplaceAll(harness.AroundSite(nginxDirectory, "include site.conf;"), "\n", " ") // one line, which stays as it is

	caddy := shipped("forward-auth/Caddyfile")
	// Outside the block for a site's own lines, fewer guards precede this handle.
	caddy["Caddyfile"] = strings.Replace(caddy["Caddyfile"], "\t# Your handle_errors blocks go here.", "import handle.conf", 1)
	caddy["handle.conf"] = "handle /orders {\nreverse_proxy 127.0.0.1:9000\n}\n"

	nginx := []string{"nginx", "-p", ".", "-c", "nginx.conf", "-e", "stderr", "-g", "daemon off; master_process off;"}
	// Otherwise HAProxy spends most of each start on reading the machine's authorities.
	quick := filepath.Join(t.TempDir(), "quick.cfg")
	if err := os.WriteFile(quick, []byte("global\n httpclient.ssl.verify none\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	haproxy := []string{"haproxy", "-db", "-f", "haproxy.cfg", "-f", quick}
	setups := map[string]slipSetup{
		"nginx":            {command: nginx, files: shipped("forward-auth/nginx.conf", "forward-auth/nginx-location.conf"), untried: "nginx-location.conf"},
		"nginx site":       {command: nginx, files: site, untried: "protocols.conf", paths: protocolPaths},
		"nginx balancer":   {command: nginx, files: shipped("nginx.conf")},
		"HAProxy":          {command: haproxy, files: shipped("forward-auth/haproxy.cfg", "forward-auth/haproxy.lua")},
		"HAProxy balancer": {command: haproxy, files: shipped("haproxy.cfg")},
		"Caddy":            {command: []string{"caddy", "run", "--config", "Caddyfile"}, files: caddy, untried: "handle.conf"},
	}
	for name, setup := range setups {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			setup.command = append([]string{harness.NeedProgram(t, setup.command[0])}, setup.command[1:]...)
			enterOwnNetwork(t)
			serveAt(t, relayTo(t, c.URLs[0]), 8080, 8081, 8082)
			serveAt(t, http.HandlerFunc(slipApplication), 9000)
			serveProtocols(t)
			requests := append(keyless(), forgery("/open"), preflightWithBody("/orders?body"), preflightWithBody("/orders?stale&body"))
			for _, path := range setup.paths {
				requests = append(requests, forgery(path), harness.Request{Method: "POST", Path: path})
				setup.wantSound(t, harness.Request{Method: "GET", Path: path}, nil)
			}
			setup.wantSound(t, harness.Request{Method: "GET", Path: "/open?stale"}, requests)
			for _, line := range linesOf(setup.files) {
				if line.file == setup.untried {
					continue
				}
				vital, opens := vitalMark.MatchString(line.text), false
				patience := shortPatience
				if vital {
					patience = fullPatience
				}
				for _, slip := range line.slips(*allSlips || vital) {
					passed := setup.with(line, slip).passed(t, patience, requests)
					if len(passed) > 0 && !vital {
						t.Errorf("%v is not marked as vital, but as %q it admits %q", line, strings.TrimSpace(slip), passed)
					}
					opens = opens || len(passed) > 0
				}
				if vital && !opens && !placeMark.MatchString(line.text) {
					t.Errorf("%v is marked as vital, but no slip in it admits a request", line)
				}
			}
		})
	}
}

// TestSlips_Init_Long wants that no slip lets a stranger pass or register.
func TestSlips_Init_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	enterOwnNetwork(t)
	serveAt(t, http.HandlerFunc(answerOK), 9000)
	dir := t.TempDir()
	harness.RunInit(t, "--dir", dir, "--listen", harness.LoopbackAt(8000), "--upstream", "http://"+harness.LoopbackAt(9000), "--trusted-proxies", "127.0.0.1")
	setup := slipSetup{command: []string{harness.Binary(), "node", "--config", "node.toml"}, files: map[string]string{}, readyAt: "/readyz"}
	// Without its line for data_dir, the node would use the machine's directory.
	setup.variables = []string{"SLUICE_DATA_DIR=data", "SLUICE_RAFT__HEARTBEAT_TIMEOUT=100ms", "SLUICE_RAFT__ELECTION_TIMEOUT=100ms"}
	for _, name := range []string{"node.toml", "cluster.secret", "key.secret"} {
		setup.files[name] = string(harness.ReadFile(t, filepath.Join(dir, name)))
	}
	requests := append(keyless()[:3], harness.Request{
		Method: "POST", Path: "/api/v1/auth/register", Header: map[string]string{"Content-Type": "application/json"},
		Raw: `{"username":"stranger","email":"stranger@example.com","password":"a long and unusual password"}`,
	})
	setup.wantSound(t, harness.Request{Method: "GET", Path: "/readyz"}, requests)
	for _, line := range linesOf(setup.files) {
		for _, slip := range line.slips(*allSlips) {
			passed := setup.with(line, slip).passed(t, fullPatience, requests)
			if len(passed) > 0 {
				t.Errorf("%v as %q admits %q", line, slip, passed)
			}
		}
	}
}

func TestSlips_EmptyVariables_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1, "SLUICE_SECRETS__KEY=", "SLUICE_PUBLIC_URL=")
	log := string(harness.ReadFile(t, filepath.Join(c.Dir, "node1-by-hand.log")))
	for _, want := range []string{"SLUICE_SECRETS__KEY is empty, and is ignored", "SLUICE_PUBLIC_URL is empty, so public_url is empty"} {
		if !strings.Contains(log, want) {
			t.Errorf("the node's log lacks %q", want)
		}
	}
}

// shippedLine is a line of a file that is more than a comment.
type shippedLine struct {
	file  string
	index int
	text  string
}

func (l shippedLine) String() string {
	return fmt.Sprintf("%s:%d %q", l.file, l.index+1, strings.TrimSpace(l.text))
}

var (
	vitalMark   = regexp.MustCompile(`\s(#|--) vital\b`)
	placeMark   = regexp.MustCompile(`# vital: keep this `) // the line's place is vital, which TestSites_Long tries
	lineComment = regexp.MustCompile(`(^|\s)(#|--)(\s.*)?$`)
	lineWord    = regexp.MustCompile(`[A-Za-z][\w-]+`)
)

// linesOf leaves out the lines that say where nginx writes. Without them, it would write to the machine's own directories.
func linesOf(files map[string]string) (lines []shippedLine) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for i, text := range strings.Split(files[name], "\n") {
			code := strings.TrimSpace(lineComment.ReplaceAllString(text, ""))
			if code != "" && !strings.Contains(code, nginxDirectory) {
				lines = append(lines, shippedLine{name, i, text})
			}
		}
	}
	return lines
}

// slips returns the empty line, and the line with a misspelt word. Unless everyWord is set, that is only the second word, because
// the first is usually a keyword that the program checks.
func (l shippedLine) slips(everyWord bool) []string {
	words := lineWord.FindAllStringIndex(lineComment.ReplaceAllString(l.text, ""), -1)
	if !everyWord && len(words) > 1 {
		words = words[1:2]
	}
	list := []string{""}
	for _, word := range words {
		end := word[1]
		list = append(list, l.text[:end]+"x"+l.text[end:])
	}
	return list
}
