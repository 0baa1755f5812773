package proxies

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// trials is one cluster and one application, with every shipped file in front of them.
type trials struct {
	*harness.Protected
	test    *testing.T // owns the nodes, which outlive the subtest that starts them
	fronts  []*harness.Front
	cutOff  string        // URL of a node of another cluster, which has lost its peers
	arrived chan struct{} // gets a value for each request to the upstream of /full
	release func()        // lets that upstream answer
}

// TestProxyFiles_Long is the table of trials for every shipped proxy file. All files go through each failure of a node at once.
func TestProxyFiles_Long(t *testing.T) {
	longtest.Skip(t)
	tr := startTrials(t)
	for _, f := range tr.fronts {
		t.Run(f.Kind.Name, func(t *testing.T) {
			t.Run("two addresses", func(t *testing.T) { checkAddresses(t, f) })
			t.Run("forged identity", func(t *testing.T) { checkForgedIdentity(t, f) })
			t.Run("the application answers 503", func(t *testing.T) { checkBusyApplication(t, f) })
			t.Run("metadata", func(t *testing.T) { checkResourceMetadata(t, f) })
			t.Run("a page reads refusals", func(t *testing.T) { checkRefusalsForPages(t, f) })
			t.Run("odd cookies", func(t *testing.T) { checkOddCookies(t, f) })
		})
	}
	t.Run("a route is full", tr.fullRoute)
	for _, url := range tr.Cluster.URLs {
		if res := harness.Must(t, url, harness.Request{Path: "/readyz?verbose"}, http.StatusOK); strings.Contains(string(res.Body), "trusted_proxies") {
			t.Errorf("%s warns of the proxies: %v", url, res)
		}
	}
	for _, f := range tr.fronts { // after that check, because the nodes do not trust this trial's balancer
		t.Run("the scheme at "+f.Kind.Name, func(t *testing.T) { checkScheme(t, f) })
	}
	for _, fault := range nodeFaults {
		t.Run(fault.name, func(t *testing.T) { tr.undergo(t, fault) })
	}
	for _, problem := range complaintsOf(tr.App) {
		t.Errorf("the application got what it never may: %s", problem)
	}
}

func startTrials(t *testing.T) *trials {
	t.Helper()
	files := harness.ProxyFiles()
	for _, kind := range files {
		harness.NeedProgram(t, kind.Program)
	}
	released := make(chan struct{})
	tr := &trials{Protected: &harness.Protected{App: harness.StartApp(t)}, test: t, arrived: make(chan struct{}, 100), release: sync.OnceFunc(func() { close(released) })}
	full := harness.Serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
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
	]`, "http://"+tr.App.Address, full.URL))
	variables = append(variables, fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = "api" }]`, issuertest.Start(t, issuertest.Okta).Name))
	variables = append(variables, "SLUICE_CORS__ORIGINS="+listedPage)

	other := harness.StartCluster(t, harness.Options{Variables: variables})
	other.Kill(t, 2)
	other.Kill(t, 3)
	tr.cutOff = other.URLs[0]

	// The nodes listen on ::1, so proxies connect from there, and no other address is trusted. A proxy's hop over 127.0.0.1 then shows,
	// as it does if the nodes are on other machines.
	c := harness.StartCluster(t, harness.Options{Variables: append(variables, "SLUICE_TRUSTED_PROXIES=::1")})
	c.Stop()
	for i, url := range c.URLs {
		c.URLs[i] = strings.Replace(url, "127.0.0.1", "[::1]", 1)
		path := filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", i+1))
		text := strings.Replace(string(harness.ReadFile(t, path)), "[http]\nlisten = \"127.0.0.1", "[http]\nlisten = \"[::1]", 1)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.StartNode(t, i+1)
	}
	for i := range c.URLs {
		c.WaitReadyz(t, i+1, 3*harness.ReadyWithin)
	}
	tr.Cluster, tr.Owner = c, harness.Register(t, c.URLs[0])
	tr.Writer = tr.Owner.NewKey(t, c.URLs[0], 0, "triggers:*")
	for i, kind := range files {
		tr.fronts = append(tr.fronts, &harness.Front{Protected: tr.Protected, Kind: kind, URL: kind.Start(t, tr.Protected, false), Client: fmt.Sprintf("127.0.1.%d", 10+i)})
	}
	return tr
}

// addresses: each client has its own address, whatever it claims.
func checkAddresses(t *testing.T, f *harness.Front) {
	one, other := strings.Replace(f.Client, "127.0.1.", "127.0.2.", 1), strings.Replace(f.Client, "127.0.1.", "127.0.3.", 1)
	for n, claim := range []map[string]string{
		{"X-Forwarded-For": "192.0.2.7"}, {"x-forwarded-for": "192.0.2.7, 127.0.0.1, ::1"}, {"Forwarded": `for="192.0.2.8"`}, {},
		{"X-Forwarded-For": "unknown, 192.0.2.10:80, [2001:db8::1]"}, {"X-Forwarded-For": other},
	} {
		claim["X-Real-Ip"] = "192.0.2.9"
		res, s, reached := f.Get(t, one, harness.Request{Method: "GET", Path: "/tight", Header: claim})
		if got := s.Header.Values("X-Real-Ip"); reached && !slices.Equal(got, []string{one}) {
			t.Errorf("the application got X-Real-IP %q, want %s", got, one)
		}
		if want := map[bool]int{true: 200, false: 429}[n < 3]; res.Status != want {
			t.Errorf("request %d of one address: %v, want %d", n+1, res, want)
		}
	}
	if res, _, _ := f.Get(t, other, harness.Request{Method: "GET", Path: "/tight"}); res.Status != 200 {
		t.Errorf("another address, with a limit of its own: %v", res)
	}
	bound := harness.Must(t, f.Cluster.URLs[0], harness.Request{Method: "POST", Path: "/api/v1/api-keys", Token: f.Owner.Token, Body: map[string]any{
		"name": harness.Unique("key"), "organization_id": f.Owner.Organization, "scopes": []string{"triggers:read"},
		"allowed_networks": []string{one + "/32", "127.0.0.1/32", "::1/128"},
	}}, http.StatusCreated).Field(t, "key")
	for from, want := range map[string]int{one: 200, other: 403} {
		if res, _, _ := f.Get(t, from, harness.Request{Method: "GET", Path: "/app", Key: bound, Header: map[string]string{"X-Forwarded-For": one}}); res.Status != want {
			t.Errorf("a key for %s and for the proxy's addresses, from %s: %v, want %d", one, from, res, want)
		}
	}
}

// resourceMetadata: a 401 names a document on the proxy's own address, and that document is about the URL that the client called.
func checkResourceMetadata(t *testing.T, f *harness.Front) {
	const document = "/.well-known/oauth-protected-resource/app/mcp"
	res, _ := f.Want(t, harness.Request{Method: "POST", Path: "/app/mcp?a=b"}, 401)
	if got, want := res.Header.Get("WWW-Authenticate"), `Bearer realm="sluice", resource_metadata="`+f.URL+document+`"`; got != want {
		t.Errorf("the challenge is %s, want %s", got, want)
	}
	res, _, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: document})
	if reached || res.Status != 200 || res.Field(t, "resource") != f.URL+"/app/mcp" {
		t.Errorf("the document is %v, and whether the application was asked is %v", res, reached)
	}
	for _, path := range []string{document + "/../../../../app", document + "%2f..%2f..%2f..%2f..%2fapp"} {
		if res, _, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: path}); reached {
			t.Errorf("%s reached the application without a credential: %v", path, res)
		}
	}
}

// listedPage is the origin in cors.origins.
const listedPage = "https://page.example"

// refusalsForPages: a browser shows each kind of refusal to a listed page, and to no other.
func checkRefusalsForPages(t *testing.T, f *harness.Front) {
	spent := limitedKey(t, f.Protected, 1)
	f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: spent.Secret}, 200)
	for status, key := range map[int]string{401: "", 403: f.Owner.NewKey(t, f.Cluster.URLs[0], 0, "events:read").Secret, 429: spent.Secret} {
		r := harness.Request{Method: "GET", Path: "/app", Key: key, Header: map[string]string{"Origin": listedPage}}
		res, _ := f.Want(t, r, status)
		value := func(name string) string { return strings.Join(res.Header.Values("Access-Control-"+name), ",") }
		if value("Allow-Origin") != listedPage || value("Allow-Credentials") != "true" || !strings.Contains(value("Expose-Headers"), "Retry-After") {
			t.Errorf("the page cannot read a %d: %v", status, res.Header)
		}
		r.Header["Origin"] = "https://other.example"
		if res, _ = f.Want(t, r, status); value("Allow-Origin") != "" {
			t.Errorf("another page can read a %d: %v", status, res.Header)
		}
	}
}

// scheme: a client cannot claim https. Behind a balancer that ends TLS, the application and the metadata get https.
func checkScheme(t *testing.T, f *harness.Front) {
	behind := &harness.Front{Protected: f.Protected, Kind: f.Kind, URL: f.Kind.Start(t, f.Protected, true), Client: harness.ProxyAddress}
	header := map[string]string{"Host": "shop.example", "X-Forwarded-Proto": "https", "X-Forwarded-For": "192.0.2.1"}
	for want, f := range map[string]*harness.Front{"http": f, "https": behind} {
		_, s := f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: header}, 200)
		if got := s.Header.Values("X-Forwarded-Proto"); !slices.Equal(got, []string{want}) {
			t.Errorf("the application got %q, want %s", got, want)
		}
		res, _ := f.Want(t, harness.Request{Method: "GET", Path: "/app", Header: header}, 401)
		if got := res.Header.Get("WWW-Authenticate"); !strings.Contains(got, want+"://shop.example/") {
			t.Errorf("the challenge is %s, want %s", got, want)
		}
		res, _, _ = f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/.well-known/oauth-protected-resource/app", Header: header})
		if res.Field(t, "resource") != want+"://shop.example/app" {
			t.Errorf("the document is %v, want %s", res, want)
		}
	}
}

// oddCookies: the application's cookies arrive unchanged, even if they are not well-formed.
func checkOddCookies(t *testing.T, f *harness.Front) {
	const cookies = `consent={"ads":false}; name="a b"; sid=1`
	_, s := f.Want(t, harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"Cookie": cookies}}, 200)
	if got := s.Header.Get("Cookie"); got != cookies {
		t.Errorf("the application got %s", got)
	}
}

// nameCharacters are all that a header's name can have besides letters, digits and hyphens.
const nameCharacters = "!#$%&'*+.^_`|~"

// forgedIdentity: the application gets Sluice's identity headers, and none of a client's in any spelling.
func checkForgedIdentity(t *testing.T, f *harness.Front) {
	for _, c := range "-" + nameCharacters {
		forged := map[string]string{}
		for _, name := range harness.IdentityHeaders {
			forged[strings.ReplaceAll(name, "-", string(c))] = "spoofed"
			forged[strings.ToLower(strings.Replace(name, "-", string(c), 1))] = "spoofed"
		}
		f.Want(t, harness.Request{Method: "GET", Path: "/app", Header: forged}, 401)
		for key, want := range map[string]string{"": "anonymous  ", f.Writer.Secret: "api_key " + f.Writer.ID + " live"} {
			_, s := f.Want(t, harness.Request{Method: "GET", Path: "/open", Key: key, Header: forged}, 200)
			got := s.Header.Get("X-Auth-Method") + " " + s.Header.Get("X-Auth-Key") + " " + s.Header.Get("X-Auth-Environment")
			if got != want || strings.Contains(fmt.Sprint(s.Header), "spoofed") {
				t.Fatalf("the application got %v, want the method, key and environment %q and nothing forged", s.Header, want)
			}
		}
	}
}

// busyApplication: an application's 503 reaches its client. The request arrives once, is charged once, and harms no other customer.
func checkBusyApplication(t *testing.T, f *harness.Front) {
	requests := []harness.Request{
		{Method: "GET"}, {Method: "GET"}, {Method: "PUT", Raw: "a body"}, {Method: "POST", Raw: "a body"},
		{Method: "GET", Header: map[string]string{"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}},
	}
	key := limitedKey(t, f.Protected, len(requests))
	for _, r := range requests {
		r.Path, r.Key = "/open/status/503", key.Secret
		res, s := f.Want(t, r, http.StatusServiceUnavailable)
		if s.Times != 1 || !strings.HasPrefix(string(res.Body), "the application: ") {
			t.Errorf("%s %v reached the application %d times, and the client got %v", r.Method, r.Header, s.Times, res)
		}
		f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: f.Writer.Secret}, 200)
	}
	f.Want(t, harness.Request{Method: "GET", Path: "/open", Key: key.Secret}, http.StatusTooManyRequests)
}

// fullRoute: the gateway's own 503 for one route reaches its client, and the other routes go on.
func (tr *trials) fullRoute(t *testing.T) {
	var held sync.WaitGroup
	defer held.Wait()
	defer tr.release()
	for _, url := range tr.Cluster.URLs {
		held.Go(func() {
			if res, err := harness.Send(url, harness.Request{Path: "/full"}); err != nil || res.Status != 200 {
				t.Errorf("the request that fills the route: %v, %v", res, err)
			}
		})
	}
	harness.Eventually(t, harness.ReadyWithin, "the route is full on every node", func() error {
		if n := len(tr.arrived); n < len(tr.Cluster.URLs) {
			return fmt.Errorf("%d requests have arrived", n)
		}
		return nil
	})
	for _, f := range tr.fronts {
		if !f.Kind.Gateway {
			continue
		}
		for range 2 * len(tr.Cluster.URLs) {
			res, _ := f.Want(t, harness.Request{Method: "GET", Path: "/full"}, http.StatusServiceUnavailable)
			problemOf(t, f, res, "overloaded")
			f.Want(t, harness.Request{Method: "GET", Path: "/app", Key: f.Writer.Secret}, 200)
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
	node := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n, chunk := 0, make([]byte, 1<<20)
		for ; n < mebibytes; n++ {
			http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Second))
			if _, err := w.Write(chunk); err != nil {
				break
			}
		}
		written <- n
	})).URL
	url := harness.RunProxy(t, harness.ProxyConfig{Example: "nginx.conf", Nodes: []string{node, node, node}}, harness.NginxCommand(harness.NeedProgram(t, "nginx")))
	harness.WaitListening(t, url)
	res, err := harness.ClientAt("127.0.0.1").Get(url)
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
	application := harness.StartApp(t)
	variables := append(slices.Clone(protectedRoutes), "SLUICE_LIMITS__POLICIES=[]", fmt.Sprintf(`SLUICE_ROUTES=[
	  { name = "open", path = "/open", upstreams = [%[1]q], rules = [{ methods = ["*"], anonymous = true }] },
	  { name = "office", path = "/office", upstreams = [%[1]q], allowed_networks = ["127.0.0.0/24"], rules = [{ methods = ["*"], anonymous = true }] },
	]`, "http://"+application.Address))
	p := &harness.Protected{App: application, Cluster: harness.StartCluster(t, harness.Options{Variables: variables})}
	office := harness.Request{Method: "GET", Path: "/office"}
	for _, kind := range harness.ProxyFiles() {
		t.Run(kind.Name, func(t *testing.T) {
			url := p.Started(t, kind.Name, kind.Start(t, p, false))
			staff, stranger := &harness.Front{Protected: p, URL: url, Client: "127.0.0.7"}, &harness.Front{Protected: p, URL: startEdge(t, url), Client: "127.0.8.7"}
			staff.Want(t, office, http.StatusOK)
			stranger.Want(t, office, http.StatusForbidden)
		})
	}
}
