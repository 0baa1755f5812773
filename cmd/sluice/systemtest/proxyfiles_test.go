package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/longtest"
)

// proxyFiles are all shipped configurations that a real program runs.
func proxyFiles() []proxyKind {
	files := slices.DeleteFunc(slices.Clone(proxyKinds), func(k proxyKind) bool { return k.program == "" })
	return append(files,
		proxyKind{name: "the manual's site", program: "nginx", start: func(t *testing.T, p *protected, hop bool) string {
			site := manualSite(t)
			if hop {
				site = strings.Replace(site, "location / {", "set $sluice_scheme https;\nlocation / {", 1)
			}
			return startSite(t, p, site)
		}},
		proxyKind{name: "gateway nginx", program: "nginx", gateway: true, start: func(t *testing.T, p *protected, hop bool) string {
			return startProxyWith(t, p.cluster, "nginx.conf", nginxCommand(needProgram(t, "nginx")), behindTLS(hop)...)
		}},
		proxyKind{name: "gateway HAProxy", program: "haproxy", gateway: true, start: func(t *testing.T, p *protected, hop bool) string {
			program := needProgram(t, "haproxy")
			command := func(_, config string) *exec.Cmd { return exec.Command(program, "-db", "-f", config) }
			return startProxyWith(t, p.cluster, "haproxy.cfg", command, behindTLS(hop)...)
		}})
}

// trials is one cluster and one application, with every shipped file in front of them.
type trials struct {
	*protected
	test    *testing.T // owns the nodes, which outlive the subtest that starts them
	fronts  []*front
	cutOff  string        // URL of a node of another cluster, which has lost its peers
	arrived chan struct{} // gets a value for each request to the upstream of /full
	release func()        // lets that upstream answer
}

// TestProxyFiles_Long is the table of trials for every shipped proxy file. All files go through each failure of a node at once.
func TestProxyFiles_Long(t *testing.T) {
	longtest.Skip(t)
	tr := startTrials(t)
	for _, f := range tr.fronts {
		t.Run(f.kind.name, func(t *testing.T) {
			t.Run("two addresses", f.addresses)
			t.Run("forged identity", f.forgedIdentity)
			t.Run("the application answers 503", f.busyApplication)
			t.Run("metadata", f.resourceMetadata)
			t.Run("a page reads refusals", f.refusalsForPages)
			t.Run("odd cookies", f.oddCookies)
		})
	}
	t.Run("a route is full", tr.fullRoute)
	for _, url := range tr.cluster.urls {
		if res := must(t, url, request{path: "/readyz?verbose"}, http.StatusOK); strings.Contains(string(res.body), "trusted_proxies") {
			t.Errorf("%s warns of the proxies: %v", url, res)
		}
	}
	for _, f := range tr.fronts { // after that check, because the nodes do not trust this trial's balancer
		t.Run("the scheme at "+f.kind.name, f.scheme)
	}
	for _, fault := range nodeFaults {
		t.Run(fault.name, func(t *testing.T) { tr.undergo(t, fault) })
	}
	for _, problem := range tr.app.complaints() {
		t.Errorf("the application got what it never may: %s", problem)
	}
}

func startTrials(t *testing.T) *trials {
	t.Helper()
	files := proxyFiles()
	for _, kind := range files {
		needProgram(t, kind.program)
	}
	released := make(chan struct{})
	tr := &trials{protected: &protected{app: startApp(t)}, test: t, arrived: make(chan struct{}, 100), release: sync.OnceFunc(func() { close(released) })}
	full := serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		tr.arrived <- struct{}{}
		<-released
	}))
	t.Cleanup(tr.release)
	// With upstreams, the routes serve both the checks and the gateway.
	variables := append(slices.Clone(protectedRoutes), fmt.Sprintf(`SLUICE_ROUTES=[
	  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "tight", path = "/tight", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "app", path = "/app", upstreams = [%[1]q], rules = [{ methods = ["*"], scopes = ["triggers:read"] }] },
	  { name = "full", path = "/full", upstreams = [%[2]q], max_requests = 1, rules = [{ methods = ["*"], anonymous = true }] },
	]`, "http://"+tr.app.address, full.URL))
	variables = append(variables, fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = "api" }]`, issuertest.Start(t, issuertest.Okta).Name))
	variables = append(variables, "SLUICE_CORS__ORIGINS="+listedPage)

	other := startCluster(t, options{variables: variables})
	other.kill(t, 2)
	other.kill(t, 3)
	tr.cutOff = other.urls[0]

	// The nodes listen on ::1, so proxies connect from there, and no other address is trusted. A proxy's hop over 127.0.0.1 then shows,
	// as it does if the nodes are on other machines.
	c := startCluster(t, options{variables: append(variables, "SLUICE_TRUSTED_PROXIES=::1")})
	c.stop()
	for i, url := range c.urls {
		c.urls[i] = strings.Replace(url, "127.0.0.1", "[::1]", 1)
		path := filepath.Join(c.dir, fmt.Sprintf("node%d.toml", i+1))
		text := strings.Replace(string(read(t, path)), "[http]\nlisten = \"127.0.0.1", "[http]\nlisten = \"[::1]", 1)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.startNode(t, i+1)
	}
	for i := range c.urls {
		c.waitReadyz(t, i+1, 3*readyWithin)
	}
	tr.cluster, tr.owner = c, register(t, c.urls[0])
	tr.writer = tr.owner.newKey(t, c.urls[0], 0, "triggers:*")
	for i, kind := range files {
		tr.fronts = append(tr.fronts, &front{protected: tr.protected, kind: kind, url: kind.start(t, tr.protected, false), client: fmt.Sprintf("127.0.1.%d", 10+i)})
	}
	return tr
}

// addresses: each client has its own address, whatever it claims.
func (f *front) addresses(t *testing.T) {
	one, other := strings.Replace(f.client, "127.0.1.", "127.0.2.", 1), strings.Replace(f.client, "127.0.1.", "127.0.3.", 1)
	for n, claim := range []map[string]string{
		{"X-Forwarded-For": "192.0.2.7"}, {"x-forwarded-for": "192.0.2.7, 127.0.0.1, ::1"}, {"Forwarded": `for="192.0.2.8"`}, {},
		{"X-Forwarded-For": "unknown, 192.0.2.10:80, [2001:db8::1]"}, {"X-Forwarded-For": other},
	} {
		claim["X-Real-Ip"] = "192.0.2.9"
		res, s, reached := f.get(t, one, request{method: "GET", path: "/tight", header: claim})
		if got := s.header.Values("X-Real-Ip"); reached && !slices.Equal(got, []string{one}) {
			t.Errorf("the application got X-Real-IP %q, want %s", got, one)
		}
		if want := map[bool]int{true: 200, false: 429}[n < 3]; res.status != want {
			t.Errorf("request %d of one address: %v, want %d", n+1, res, want)
		}
	}
	if res, _, _ := f.get(t, other, request{method: "GET", path: "/tight"}); res.status != 200 {
		t.Errorf("another address, with a limit of its own: %v", res)
	}
	bound := must(t, f.cluster.urls[0], request{method: "POST", path: "/api/v1/api-keys", token: f.owner.token, body: map[string]any{
		"name": unique("key"), "organization_id": f.owner.organization, "scopes": []string{"triggers:read"},
		"allowed_networks": []string{one + "/32", "127.0.0.1/32", "::1/128"},
	}}, http.StatusCreated).field(t, "key")
	for from, want := range map[string]int{one: 200, other: 403} {
		if res, _, _ := f.get(t, from, request{method: "GET", path: "/app", key: bound, header: map[string]string{"X-Forwarded-For": one}}); res.status != want {
			t.Errorf("a key for %s and for the proxy's addresses, from %s: %v, want %d", one, from, res, want)
		}
	}
}

// resourceMetadata: a 401 names a document on the proxy's own address, and that document is about the URL that the client called.
func (f *front) resourceMetadata(t *testing.T) {
	const document = "/.well-known/oauth-protected-resource/app/mcp"
	res, _ := f.want(t, request{method: "POST", path: "/app/mcp?a=b"}, 401)
	if got, want := res.header.Get("WWW-Authenticate"), `Bearer realm="sluice", resource_metadata="`+f.url+document+`"`; got != want {
		t.Errorf("the challenge is %s, want %s", got, want)
	}
	res, _, reached := f.get(t, f.client, request{method: "GET", path: document})
	if reached || res.status != 200 || res.field(t, "resource") != f.url+"/app/mcp" {
		t.Errorf("the document is %v, and whether the application was asked is %v", res, reached)
	}
	for _, path := range []string{document + "/../../../../app", document + "%2f..%2f..%2f..%2f..%2fapp"} {
		if res, _, reached := f.get(t, f.client, request{method: "GET", path: path}); reached {
			t.Errorf("%s reached the application without a credential: %v", path, res)
		}
	}
}

// listedPage is the origin in cors.origins.
const listedPage = "https://page.example"

// refusalsForPages: a browser shows each kind of refusal to a listed page, and to no other.
func (f *front) refusalsForPages(t *testing.T) {
	spent := f.limitedKey(t, 1)
	f.want(t, request{method: "GET", path: "/app", key: spent.secret}, 200)
	for status, key := range map[int]string{401: "", 403: f.owner.newKey(t, f.cluster.urls[0], 0, "events:read").secret, 429: spent.secret} {
		r := request{method: "GET", path: "/app", key: key, header: map[string]string{"Origin": listedPage}}
		res, _ := f.want(t, r, status)
		value := func(name string) string { return strings.Join(res.header.Values("Access-Control-"+name), ",") }
		if value("Allow-Origin") != listedPage || value("Allow-Credentials") != "true" || !strings.Contains(value("Expose-Headers"), "Retry-After") {
			t.Errorf("the page cannot read a %d: %v", status, res.header)
		}
		r.header["Origin"] = "https://other.example"
		if res, _ = f.want(t, r, status); value("Allow-Origin") != "" {
			t.Errorf("another page can read a %d: %v", status, res.header)
		}
	}
}

// scheme: a client cannot claim https. Behind a balancer that ends TLS, the application and the metadata get https.
func (f *front) scheme(t *testing.T) {
	behind := &front{protected: f.protected, kind: f.kind, url: f.kind.start(t, f.protected, true), client: proxyAddress}
	header := map[string]string{"Host": "shop.example", "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1"}
	for want, f := range map[string]*front{"http": f, "https": behind} {
		_, s := f.want(t, request{method: "GET", path: "/open", header: header}, 200)
		if got := s.header.Values("X-Forwarded-Proto"); !slices.Equal(got, []string{want}) {
			t.Errorf("the application got %q, want %s", got, want)
		}
		res, _ := f.want(t, request{method: "GET", path: "/app", header: header}, 401)
		if got := res.header.Get("WWW-Authenticate"); !strings.Contains(got, want+"://shop.example/") {
			t.Errorf("the challenge is %s, want %s", got, want)
		}
		res, _, _ = f.get(t, f.client, request{method: "GET", path: "/.well-known/oauth-protected-resource/app", header: header})
		if res.field(t, "resource") != want+"://shop.example/app" {
			t.Errorf("the document is %v, want %s", res, want)
		}
	}
}

// oddCookies: the application's cookies arrive unchanged, even if they are not well-formed.
func (f *front) oddCookies(t *testing.T) {
	const cookies = `consent={"ads":false}; name="a b"; sid=1`
	_, s := f.want(t, request{method: "GET", path: "/open", header: map[string]string{"Cookie": cookies}}, 200)
	if got := s.header.Get("Cookie"); got != cookies {
		t.Errorf("the application got %s", got)
	}
}

// nameCharacters are all that a header's name can have besides letters, digits and hyphens.
const nameCharacters = "!#$%&'*+.^_`|~"

// forgedIdentity: the application gets Sluice's identity headers, and none of a client's in any spelling.
func (f *front) forgedIdentity(t *testing.T) {
	for _, c := range "-" + nameCharacters {
		forged := map[string]string{}
		for _, name := range identityHeaders {
			forged[strings.ReplaceAll(name, "-", string(c))] = "spoofed"
			forged[strings.ToLower(strings.Replace(name, "-", string(c), 1))] = "spoofed"
		}
		f.want(t, request{method: "GET", path: "/app", header: forged}, 401)
		for key, want := range map[string]string{"": "anonymous  ", f.writer.secret: "api_key " + f.writer.id + " live"} {
			_, s := f.want(t, request{method: "GET", path: "/open", key: key, header: forged}, 200)
			got := s.header.Get("X-Auth-Method") + " " + s.header.Get("X-Auth-Key") + " " + s.header.Get("X-Auth-Environment")
			if got != want || strings.Contains(fmt.Sprint(s.header), "spoofed") {
				t.Fatalf("the application got %v, want the method, key and environment %q and nothing forged", s.header, want)
			}
		}
	}
}

// busyApplication: an application's 503 reaches its client. The request arrives once, is charged once, and harms no other customer.
func (f *front) busyApplication(t *testing.T) {
	requests := []request{
		{method: "GET"}, {method: "GET"}, {method: "PUT", raw: "a body"}, {method: "POST", raw: "a body"},
		{method: "GET", header: map[string]string{"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}},
	}
	key := f.limitedKey(t, len(requests))
	for _, r := range requests {
		r.path, r.key = "/open/status/503", key.secret
		res, s := f.want(t, r, http.StatusServiceUnavailable)
		if s.times != 1 || !strings.HasPrefix(string(res.body), "the application: ") {
			t.Errorf("%s %v reached the application %d times, and the client got %v", r.method, r.header, s.times, res)
		}
		f.want(t, request{method: "GET", path: "/app", key: f.writer.secret}, 200)
	}
	f.want(t, request{method: "GET", path: "/open", key: key.secret}, http.StatusTooManyRequests)
}

// fullRoute: the gateway's own 503 for one route reaches its client, and the other routes go on.
func (tr *trials) fullRoute(t *testing.T) {
	var held sync.WaitGroup
	defer held.Wait()
	defer tr.release()
	for _, url := range tr.cluster.urls {
		held.Go(func() {
			if res, err := send(url, request{path: "/full"}); err != nil || res.status != 200 {
				t.Errorf("the request that fills the route: %v, %v", res, err)
			}
		})
	}
	eventually(t, readyWithin, "the route is full on every node", func() error {
		if n := len(tr.arrived); n < len(tr.cluster.urls) {
			return fmt.Errorf("%d requests have arrived", n)
		}
		return nil
	})
	for _, f := range tr.fronts {
		if !f.kind.gateway {
			continue
		}
		for range 2 * len(tr.cluster.urls) {
			res, _ := f.want(t, request{method: "GET", path: "/full"}, http.StatusServiceUnavailable)
			f.problem(t, res, "overloaded")
			f.want(t, request{method: "GET", path: "/app", key: f.writer.secret}, 200)
		}
	}
}

// TestProxyFiles_NginxKeepsPace_Long wants nginx to stop reading when its client does. If it read ahead into a file, it would later pause
// for longer than a route's idle_timeout.
func TestProxyFiles_NginxKeepsPace_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const mebibytes = 128 // far more than the sockets hold
	written := make(chan int, 1)
	node := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n, chunk := 0, make([]byte, 1<<20)
		for ; n < mebibytes; n++ {
			http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Second))
			if _, err := w.Write(chunk); err != nil {
				break
			}
		}
		written <- n
	})).URL
	url := runProxy(t, proxyConfig{example: "nginx.conf", nodes: []string{node, node, node}}, nginxCommand(needProgram(t, "nginx")))
	waitListening(t, url)
	res, err := clientAt("127.0.0.1").Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		t.Fatalf("got %s, want the download", res.Status)
	}
	if n := <-written; n == mebibytes {
		t.Errorf("nginx has read all %d MiB, and its client none", n)
	}
}

// TestProxyFiles_BalancerIsNoClient_Long puts a balancer before each file, without the change that the guide asks for. Caddy and Traefik
// then name the balancer as the client, and the route's networks contain it.
func TestProxyFiles_BalancerIsNoClient_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	application := startApp(t)
	variables := append(slices.Clone(protectedRoutes), "SLUICE_LIMITS__POLICIES=[]", fmt.Sprintf(`SLUICE_ROUTES=[
	  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "office", path = "/office", upstreams = [%[1]q], allowed_networks = ["127.0.0.0/24"], rules = [{ methods = ["*"], anonymous = true }] },
	]`, "http://"+application.address))
	p := &protected{app: application, cluster: startCluster(t, options{variables: variables})}
	office := request{method: "GET", path: "/office"}
	for _, kind := range proxyFiles() {
		t.Run(kind.name, func(t *testing.T) {
			url := p.started(t, kind.name, kind.start(t, p, false))
			staff, stranger := &front{protected: p, url: url, client: "127.0.0.7"}, &front{protected: p, url: startEdge(t, url), client: "127.0.8.7"}
			staff.want(t, office, http.StatusOK)
			stranger.want(t, office, http.StatusForbidden)
		})
	}
}
