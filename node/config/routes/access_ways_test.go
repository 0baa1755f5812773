package routes_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/check/grpcapi"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// ways is a server with every way in, and its callers.
type ways struct {
	*apitest.API
	node      config.Config
	upstreams [2]string
	envoy     authv3.AuthorizationClient
	issuerKey ed25519.PrivateKey
	service   string // a key that may verify the credentials of all organizations
	callers   []*passCaller
}

func newWays(t *testing.T) *ways {
	w := &ways{node: plainNode(t), issuerKey: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}
	defaults, err := w.node.API(&w.node)
	if err != nil {
		t.Fatal(err)
	}
	w.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.NoPreflights, c.RoutesDefaultAllow, c.Auth.Introspectors = defaults.NoPreflights, defaults.RoutesDefaultAllow, []string{"org_seller"}
	})
	for i := range w.upstreams {
		w.upstreams[i] = apitest.StartUpstream(t, func(http.ResponseWriter, *http.Request) {})
	}
	w.startGRPC(t)
	w.addCallers()
	return w
}

func (w *ways) startGRPC(t *testing.T) {
	server, listener := grpcapi.New(w.Server.GRPC(grpcapi.Config{})), apitest.Listen(t)
	done := make(chan error, 1)
	go func() { done <- server.Serve(listener) }()
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
		defer cancel()
		if err := cmp.Or(conn.Close(), server.Shutdown(ctx), <-done); err != nil {
			t.Error(err)
		}
	})
	w.envoy = authv3.NewAuthorizationClient(conn)
}

// token returns another issuer's token for the audiences api and account, unless claims has others.
func (w *ways) token(issuer string, claims jwt.MapClaims) string {
	all := jwt.MapClaims{"iss": issuer, "aud": []string{"api", "account"}, "sub": "ann", "exp": apitest.Epoch.Add(time.Hour).Unix()}
	maps.Copy(all, claims)
	unsigned := jwt.NewWithClaims(jwt.SigningMethodEdDSA, all)
	unsigned.Header["kid"] = "k"
	signed, err := unsigned.SignedString(w.issuerKey)
	if err != nil {
		w.T.Fatal(err)
	}
	return signed
}

// jwks returns the setting with the key of all issuers.
func (w *ways) jwks() string {
	return fmt.Sprintf(`jwks = '{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"k","x":%q}]}'`+"\n", apitest.Base64URL(w.issuerKey[ed25519.SeedSize:]))
}

func (w *ways) addCallers() {
	const both = "s:a s:b"
	person := w.Register()
	w.Cluster.PutOrganization(state.Organization{ID: "org_seller", Seller: true, CreatedAt: 1})
	w.PutOrganization("org_planned", "p1")
	key := func(org, scopes string) string {
		return w.PutKey(func(k *state.APIKey) { k.OrganizationID = org }, strings.Fields(scopes)...)
	}
	w.service = key("org_seller", "*")
	w.callers = []*passCaller{
		{name: "a visitor"},
		{name: "a seller's key without scopes", seller: true, credential: key("org_seller", "")},
		{name: "a seller's key", seller: true, scopes: both, credential: key("org_seller", both)},
		{name: "a key with a plan", plan: "p1", scopes: both, credential: key("org_planned", both)},
		{name: "an account's key", scopes: both, credential: key(person.Org, "*")},
		{name: "an account's session", scopes: both, credential: person.Token},
		{
			name: "the partner's admin", issuer: partnerIssuer, ours: true, admin: true, scopes: both,
			credential: w.token(partnerIssuer, jwt.MapClaims{"repository_owner_id": "1", "scope": both, "roles": apitest.Object{"admin": true}}),
		},
		{
			name: "a third party's token of the partner", issuer: partnerIssuer, ours: true, scopes: "s:a",
			credential: w.token(partnerIssuer, jwt.MapClaims{
				"repository_owner_id": "1", "scope": "s:a", "permissions": []string{"s:b"}, "roles": apitest.Object{"admin": 0},
			}),
		},
		{name: "the own workflow", issuer: gitHubIssuer, ours: true, credential: w.token(gitHubIssuer, jwt.MapClaims{"repository_owner_id": "1"})},
		{name: "a stranger's workflow", issuer: gitHubIssuer, credential: w.token(gitHubIssuer, jwt.MapClaims{"repository_owner_id": "2"})},
	}
	for _, c := range w.callers {
		c.plan = cmp.Or(c.plan, "none")
	}
}

// store puts settings into force as a node does that has stored them.
func (w *ways) store(text string) *config.LiveSettings {
	live, err := w.node.WithStored(state.Settings{Version: 1, Text: text, Templates: true})
	if err != nil {
		w.T.Fatalf("%v\n%s", err, text)
	}
	api, err := live.Config.APILive()
	if err == nil {
		err = w.Server.SetLive(api)
	}
	if err != nil {
		w.T.Fatal(err)
	}
	return &live
}

func (w *ways) passed(a apitest.Answer) bool {
	if !slices.Contains([]int{200, 400, 401, 403}, a.Status) {
		w.T.Fatalf("got %d %s", a.Status, a.Body)
	}
	return a.Status == http.StatusOK
}

func (c *passCaller) headers(more ...string) []string {
	if c.credential == "" {
		return more
	}
	return append(more, "Authorization", "Bearer "+c.credential)
}

// proxies returns whether each dialect of forward auth admits a request.
func (w *ways) proxies(method, host, path, site string, headers []string) map[string]bool {
	if site != "" {
		headers = append(slices.Clip(headers), "X-Forwarded-Site", site)
	}
	check := func(method, path string, described ...string) bool {
		return w.passed(w.Do(method, "/api/v1/auth/verify"+path, "", slices.Concat(headers, described)...))
	}
	return map[string]bool{
		"forward auth": check("GET", "?described=1", "X-Forwarded-Method", method, "X-Forwarded-Host", host, "X-Forwarded-Uri", path),
		"nginx":        check("GET", "/nginx", "X-Original-Method", method, "X-Original-URL", "https://"+host+path),
		"Envoy":        check(method, "/envoy"+path, "Host", host),
	}
}

// envoyService reports whether Envoy's gRPC service admits a request.
func (w *ways) envoyService(method, host, path, site string, headers []string) bool {
	request := &authv3.AttributeContext_HttpRequest{Method: method, Host: host, Path: path, Scheme: "https", Headers: map[string]string{}}
	for pair := range slices.Chunk(headers, 2) {
		request.Headers[strings.ToLower(pair[0])] = pair[1]
	}
	client := &corev3.Address_SocketAddress{SocketAddress: &corev3.SocketAddress{Address: "192.0.2.1"}}
	attributes := &authv3.AttributeContext{
		Source:  &authv3.AttributeContext_Peer{Address: &corev3.Address{Address: client}},
		Request: &authv3.AttributeContext_Request{Http: request},
	}
	if site != "" {
		attributes.ContextExtensions = map[string]string{"sluice_site": site}
	}
	ctx, cancel := context.WithTimeout(w.T.Context(), apitest.Timeout)
	defer cancel()
	response, err := w.envoy.Check(ctx, &authv3.CheckRequest{Attributes: attributes})
	if err != nil {
		w.T.Fatal(err)
	}
	return response.GetOkResponse() != nil
}

// compare sends one request in every way. want gets each result with that of the model.
func (w *ways) compare(s *passSettings, c *passCaller, r *passRoute, method, site string, want func(way string, got, may bool)) {
	host, path, may := cmp.Or(r.host, siteHost), r.path+"/x", s.mayPass(c, r, method)
	want("the gateway", w.passed(w.Do(method, path, "", c.headers("Host", host)...)), may)
	if c.credential != "" {
		want("keys/verify", w.VerifyKey(w.service, apitest.Object{"credential": c.credential, "route": r.name, "method": method})["valid"] == true, may)
	}
	checked := s.routeAtCheck(r, site)
	may = checked != nil && s.mayPass(c, checked, method)
	want("Envoy's service", w.envoyService(method, host, path, site, c.headers()), may)
	for way, got := range w.proxies(method, host, path, site, c.headers()) {
		want(way, got, may)
	}
	if may && len(s.issuers) > 0 {
		for way, got := range w.proxies(method, host, path, site, c.headers("X-Tenant", "globex")) {
			want(way+" with a forged header", got, false)
		}
	}
}

// compareWithoutPath sends the checks that name no route.
func (w *ways) compareWithoutPath(s *passSettings, c *passCaller, want func(way string, got, may bool)) {
	for query, may := range map[string]bool{
		"": false, "?scopes=s:a": false, "?anonymous=false": false, "?anonymous=deny&described=1": false,
		"?anonymous=deny": s.mayPassWithoutPath(c, ""), "?scope=s:a": s.mayPassWithoutPath(c, "s:a"),
	} {
		want("verify"+query, w.passed(w.Do("GET", "/api/v1/auth/verify"+query, "", c.headers()...)), may)
	}
	if c.credential != "" {
		a := w.Send("POST", apitest.KeyVerifyPath, w.service, apitest.Object{"credential": c.credential, "route": ""})
		want("keys/verify with an empty route", a.Object(w.T)["valid"] == true, false)
	}
}

func TestAccess_EveryWayAgreesWithTheModel(t *testing.T) {
	t.Parallel()
	seeds := uint64(60)
	if longtest.Enabled() {
		seeds *= 10
	}
	w, results := newWays(t), map[bool]int{}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		s := randomSettings(random, w.upstreams)
		text := s.text(w.jwks())
		w.store(text)
		var request string
		want := func(way string, got, may bool) {
			results[got]++
			if got != may {
				t.Fatalf("seed %d: %s: %s passes: %v, want %v, under\n%s", seed, way, request, got, may, text)
			}
		}
		for _, c := range w.callers {
			request = c.name
			w.compareWithoutPath(s, c, want)
			for _, r := range s.routes() {
				method, site := pick(random, http.MethodGet, http.MethodDelete), pick(random, "", siteHost)
				request = fmt.Sprintf("%s at %s by %s, for the site %q,", method, r.name, c.name, site)
				w.compare(s, c, r, method, site, want)
			}
		}
		request = "a preflight"
		preflight := []string{"Origin", "https://evil.example", "Access-Control-Request-Method", "DELETE"}
		for way, got := range w.proxies(http.MethodOptions, siteHost, "/api/x", siteHost, preflight) {
			want(way, got, s.mayPass(w.callers[0], s.main, http.MethodOptions))
		}
	}
	t.Logf("%d requests passed, and %d were refused", results[true], results[false])
	if results[true] < results[false]/10 {
		t.Error("too few requests pass to show that the rules refuse only whom they should")
	}
}
