package edge_test

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
)

func oneNetwork(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }

func wantPart(t *testing.T, what, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %q, want %q in it", what, got, want)
	}
}

func TestAllowedNetworks_ReadAndSpendNothing(t *testing.T) {
	t.Parallel()
	const path, outside, setting = "/api/v1/events", "203.0.113.9", `routes.events.allowed_networks = ["192.0.2.0/24"]`
	i := issuertest.Start(t, issuertest.Okta)
	var live authapi.LiveConfig
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, i)
		c.Auth.Introspectors = []string{"org_1"}
		r.AllowedNetworks = oneNetwork("192.0.2.0/24")
		r.CORS = &route.RouteCORS{CORSConfig: web.CORSConfig{Origins: []string{"https://page.example"}}}
		live = c.Live()
		live.Routes = []route.Route{*r}
	})
	key, service := e.PutKey(nil, "events:read"), e.PutKey(nil, "tokens:introspect")
	preflight := []string{"Origin", "https://page.example", "Access-Control-Request-Method", "GET"}
	for _, method := range []string{"GET", "OPTIONS", "DELETE"} {
		for _, headers := range [][]string{nil, preflight, {"X-API-Key", key}, {"Authorization", "Bearer made-up"}} {
			e.WantEveryWay(method, e.EveryWay(method, path, append(headers, "X-Forwarded-For", outside)...), 403, "network_not_allowed")
		}
	}
	e.Want(e.Do("OPTIONS", path, "", append(preflight, "X-Forwarded-For", "192.0.2.1")...), 204, "")
	for _, credential := range []string{service, key, "made-up"} {
		verdict := e.VerifyKey(service, apitest.Object{"credential": credential, "route": "events", "method": "GET", "ip": outside, "hold": 5})
		apitest.WantFields(t, verdict, apitest.Object{"valid": false, "code": "network_not_allowed", "hold_id": nil, "key_id": nil})
	}
	if got := i.Introspections.Load(); got != 0 {
		t.Errorf("the issuer was asked %d times, want 0", got)
	}
	inside := e.Do("GET", path, "", "X-API-Key", key, "X-Forwarded-For", "192.0.2.1")
	wantPart(t, "what the key has left", inside.Header.Get("X-RateLimit-Remaining"), "999")
	wantPart(t, "what the address has left", e.Visit("X-Forwarded-For", outside).Header.Get("X-RateLimit-Remaining"), "999")

	why := func(a apitest.Answer) explain.Answer {
		id := a.Header.Get("X-Request-Id")
		apitest.Eventually(t, "the record", func() bool {
			return len(e.Server.Edge.RequestLog().Find(requestlog.Filter{Request: id}, "", 1).Records) > 0
		})
		explained, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: id}, "")
		if err != nil {
			t.Fatal(err)
		}
		return explained
	}
	refused := why(e.Do("POST", path, "a body", "X-Forwarded-For", outside, "Expect", "100-continue"))
	wantPart(t, "the refusal", refused.Refusals[0].Detail, outside+"; "+setting)
	wantPart(t, "the record", refused.Requests[0].Setting, setting)

	live.Routes[0].AllowedNetworks = oneNetwork("198.51.100.0/24")
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	wantPart(t, "the prediction", why(inside).Next.Code, "network_not_allowed")
}

func TestAllowedNetworks_NoProxyPassesByItsOwnAddress(t *testing.T) {
	t.Parallel()
	const trustIt, nameIt = "add it to trusted_proxies", "send the client's address in X-Forwarded-For"
	for _, trusted := range []bool{false, true} {
		e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
			r.AllowedNetworks = slices.Concat(oneNetwork("127.0.0.0/8"), oneNetwork("10.0.0.0/8"), oneNetwork("198.51.100.0/24"))
			if trusted {
				apitest.TrustLoopback(c)
			}
		})
		for _, test := range []struct{ name, value, untrusted, trusted string }{
			{"Accept", "*/*", "", nameIt}, {"X-Forwarded-For", "127.0.0.1", trustIt, ""}, {"X-Forwarded-For", "unknown, 127.0.0.2", trustIt, nameIt},
			{"X-Forwarded-For", "10.0.0.5", trustIt, ""}, {"X-Forwarded-For", "192.0.2.1, 10.0.0.5", trustIt, trustIt},
			{"X-Forwarded-For", "192.168.1.2, 198.51.100.7", trustIt, ""},
			{"X-Real-IP", "192.0.2.1", trustIt, nameIt}, {"Forwarded", "for=192.0.2.1", trustIt, nameIt}, {"X-Forwarded-Proto", "https", trustIt, nameIt},
		} {
			a, cure := e.Do("GET", "/api/v1/events", "", test.name, test.value), test.untrusted
			if trusted {
				cure = test.trusted
			}
			if cure == "" {
				e.Want(a, 200, "")
				continue
			}
			e.Want(a, 403, "network_not_allowed")
			wantPart(t, test.name, a.Problem(t).Detail, cure)
		}
	}
}

func TestAllowedNetworks_BalancersStaffAndOffices(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		c.TrustedProxies = slices.Concat(oneNetwork("127.0.0.0/8"), oneNetwork("10.0.0.0/8"), oneNetwork("10.0.0.6/32"))
		c.Auth.Introspectors = []string{"org_1"}
		r.AllowedNetworks = slices.Concat(oneNetwork("10.0.0.0/8"), oneNetwork("100.64.0.0/10"), oneNetwork("198.51.100.0/24"))
	})
	everyWay := func(list string) map[string]apitest.Answer {
		answers := e.EveryWay("GET", path, "X-Forwarded-For", list)
		grpc := e.Server.Edge.CheckDescribed(&edge.Description{
			Method: "GET", Host: "a.example", Path: path, Source: netip.MustParseAddr("10.0.0.6"),
			Headers: []web.HeaderPair{{Name: "x-forwarded-for", Value: list}},
		})
		answers["gRPC"] = apitest.Answer{Status: grpc.Status, Body: string(grpc.Body)}
		return answers
	}
	for _, list := range []string{"10.1.2.3", "10.1.2.3, 10.0.0.6", "192.168.1.20, 198.51.100.7", "203.0.113.9, 198.51.100.7"} {
		e.WantEveryWay("GET", everyWay(list), 200, "")
	}
	for _, list := range []string{"10.0.0.6", "203.0.113.9, 100.64.0.6"} {
		e.WantEveryWay("GET", everyWay(list), 403, "network_not_allowed")
	}
	key, service := e.PutKey(nil, "events:read"), e.PutKey(nil, "tokens:introspect")
	for ip, valid := range map[string]bool{"10.1.2.3": true, "10.0.0.6": false} {
		verdict := e.VerifyKey(service, apitest.Object{"credential": key, "route": "events", "method": "GET", "ip": ip})
		apitest.WantFields(t, verdict, apitest.Object{"valid": valid})
	}
}

func TestRouteAccess_WebSockets(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	var live authapi.LiveConfig
	e, handshakes := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		apitest.TrustIssuer(c, i)
		r.ForwardToken = true
		live = c.Live()
		live.Routes = []route.Route{*r}
	})
	open := func(client string) *websocket.Conn {
		ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
		defer cancel()
		bearer := "Bearer " + i.Token(nil)
		conn, _, err := websocket.Dial(ctx, "ws://"+e.Addr+"/api/v1/events", &websocket.DialOptions{
			HTTPClient: e.Client, HTTPHeader: http.Header{"Authorization": {bearer}, "X-Forwarded-For": {client}},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.CloseNow() })
		wantPart(t, "the handshake's Authorization", (<-handshakes).Get("Authorization"), bearer)
		return conn
	}
	inside, outside, unnamed := open("192.0.2.1"), open("203.0.113.1"), open("")
	live.Routes[0].AllowedNetworks = append(oneNetwork("192.0.2.0/24"), oneNetwork("127.0.0.0/8")...)
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	apitest.WantEnd(t, outside, "outside the networks")
	apitest.WantEnd(t, unnamed, "the proxy has named no client")
	if err := apitest.Echo(t, inside, "hello"); err != nil {
		t.Errorf("inside the networks: got %v, want an echo", err)
	}
}

func TestAllowedNetworks_TokenCheckNamesThem(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(_ *authapi.Config, r *route.Route) {
		r.AllowedNetworks = oneNetwork("192.0.2.0/24")
	})
	report, err := e.Server.Edge.CheckCredential(e.PutKey(nil, "events:read"))
	if err != nil {
		t.Fatal(err)
	}
	wantPart(t, "the rule for GET", report.Rules[0].Reason, "allowed_networks")
}
