package edge_test

import (
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A key with networks at an open route, and a key without them at a route with those networks, pass for the same requests.
func TestKeyNetworks_AgreeWithThoseOfARoute(t *testing.T) {
	t.Parallel()
	const networks = "10.0.0.0/8 127.0.0.0/8 198.51.100.0/24"
	addresses := []string{"127.0.0.1", "10.0.0.5", "10.0.0.6", "192.168.1.2", "198.51.100.7", "203.0.113.9"}
	random := rand.New(rand.NewPCG(1, 2))
	seen := map[string]int{}
	for _, trusted := range []state.Networks{"", "127.0.0.0/8", "127.0.0.1/32 10.0.0.6/32"} {
		e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
			c.TrustedProxies, c.Auth.Introspectors = trusted.Prefixes(), []string{"org_1"}
			staff := *r
			staff.Name, staff.PathPrefix, staff.AllowedNetworks = "staff", "/staff", state.Networks(networks).Prefixes()
			c.Routes = append(c.Routes, staff)
		})
		plain, service := e.PutKey(nil, "events:read"), e.PutKey(nil, "tokens:introspect")
		bound := e.PutKey(func(k *state.APIKey) { k.Networks = networks }, "events:read")
		for range 60 {
			var list []string
			for range random.IntN(4) {
				list = append(list, addresses[random.IntN(len(addresses))])
			}
			header := []string{[]string{"X-Real-IP", "Accept"}[random.IntN(2)], "1"}
			if list != nil {
				header = []string{"X-Forwarded-For", strings.Join(list, ", ")}
			}
			byRoute := e.Do("GET", "/staff", "", append(header, "X-API-Key", plain)...)
			byKey := e.Do("GET", "/api/v1/events", "", append(header, "X-API-Key", bound)...)
			want := byRoute.Status
			if trusted == "127.0.0.0/8" && header[0] == "Accept" { // a backend beside the proxies
				want = http.StatusOK
			}
			if byKey.Status != want {
				t.Errorf("trusting %q, with %q: the key gets %d %s, want %d", trusted, header, byKey.Status, byKey.Body, want)
			}
			if byKey.Status == http.StatusOK || strings.Contains(byKey.Body, "proxy") {
				seen[http.StatusText(byKey.Status)]++
			}
		}
		for _, ip := range addresses {
			for _, isProxy := range []bool{false, true} {
				valid := func(key, route string) any {
					return e.VerifyKey(service, apitest.Object{"credential": key, "route": route, "method": "GET", "ip": ip, "ip_is_proxy": isProxy})["valid"]
				}
				if valid(bound, "events") != valid(plain, "staff") {
					t.Errorf("trusting %q, keys/verify for %s, a proxy: %t: the key and the route differ", trusted, ip, isProxy)
				}
			}
		}
	}
	if seen["OK"] < 10 || seen["Forbidden"] < 10 {
		t.Errorf("too few requests have passed, or were refused as a proxy's: %v", seen)
	}
}

func TestPassesTCP_OnlyAPROXYHeaderMakesASenderTrusted(t *testing.T) {
	t.Parallel()
	const forged = "X-Forwarded-For: 198.51.100.7\r\n"
	from := func(source string) string { return "PROXY TCP4 " + source + " 127.0.0.1 4711 443\r\n" }
	for name, tt := range map[string]struct {
		proxyHeader, header string
		want                int
	}{
		"a client's header":             {"", forged, 403},
		"the balancer's own address":    {"", "", 403},
		"a PROXY header without source": {"PROXY UNKNOWN\r\n", forged, 403},
		"a stranger's header":           {from("203.0.113.9"), forged, 403},
		"the office":                    {from("198.51.100.7"), "", 200},
		"a trusted source's header":     {from("10.0.0.6"), forged, 200},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
				c.TrustedProxies = slices.Concat(oneNetwork("127.0.0.0/8"), oneNetwork("10.0.0.6/32"))
				c.PassesTCP, c.ProxyProtocol = true, tt.proxyHeader != ""
				r.AllowedNetworks = slices.Concat(oneNetwork("127.0.0.0/8"), oneNetwork("198.51.100.0/24"))
			})
			a, err := e.Raw(tt.proxyHeader + "GET /api/v1/events HTTP/1.1\r\nHost: a\r\n" + tt.header + "\r\n")
			if err != nil || a.Status != tt.want {
				t.Errorf("got %d %s and %v, want %d", a.Status, a.Body, err, tt.want)
			}
			// Envoy asks at another listener, and has read the request itself.
			check := e.Server.Edge.CheckDescribed(&edge.Description{
				Method: "GET", Host: "a.example", Path: "/api/v1/events", Source: netip.MustParseAddr("10.0.0.6"),
				Headers: []web.HeaderPair{{Name: "x-forwarded-for", Value: "198.51.100.7"}},
			})
			if check.Status != http.StatusOK {
				t.Errorf("a check over gRPC: got %d %s", check.Status, check.Body)
			}
		})
	}
}
