package edge_test

import (
	"bytes"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

func setBlock(t *testing.T, e *apitest.API, network string, remove bool) {
	t.Helper()
	result, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.SetBlock{Block: state.Block{Network: network}, Remove: remove})
	if err != nil || result.Refused != "" {
		t.Fatal(result, err)
	}
}

func TestBlocked_OnEveryWayIn(t *testing.T) {
	t.Parallel()
	e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) {
		apitest.TrustLoopback(c)
		c.Limit.ExemptNetworks = []netip.Prefix{netip.MustParsePrefix("2001:db8::/32")} // a block knows no exemption
	})
	key, service := e.PutKey(nil, "events:read"), e.PutKey(nil, "tokens:introspect")
	setBlock(t, e, "192.0.2.0/24", false)
	setBlock(t, e, "2001:db8::/48", false)
	for _, from := range []string{"192.0.2.7", "::ffff:192.0.2.7", "64:ff9b::c000:207", "2001:db8::7"} {
		for _, secret := range []string{key, "wrong", ""} {
			for _, path := range []string{
				"/api/v1/events", "/api/v1/auth/me", "/openapi.json", "/console/", "/nowhere",
				"/api/v1/auth/verify", "/api/v1/auth/verify/nginx", "/api/v1/auth/verify/envoy/livez",
			} {
				a := e.Send("GET", path, secret, nil, apitest.ForwardedFor, from)
				e.Want(a, 403, "address_blocked")
				apitest.WantHeaders(t, a)
			}
			apitest.WantFields(t, e.VerifyKey(service, apitest.Object{"credential": secret, "ip": from}), apitest.Object{"valid": false, "code": "address_blocked"})
		}
		got := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a", Path: "/", Source: netip.MustParseAddr(from)})
		if got.Status != 403 || !bytes.Contains(got.Body, []byte("address_blocked")) {
			t.Errorf("Envoy's check from %s: %d %s", from, got.Status, got.Body)
		}
		for _, probe := range []string{"/livez", "/readyz"} {
			e.Want(e.Send("GET", probe, "", nil, apitest.ForwardedFor, from), 200, "")
		}
	}

	setBlock(t, e, "192.0.2.0/24", true)
	for used, unused := range map[string]string{key: e.PutKey(nil, "events:read"), "": ""} {
		want := apitest.Left(t, e.Send("GET", "/api/v1/health", unused, nil, apitest.ForwardedFor, "198.51.100.1"))
		e.WantLeft(e.Send("GET", "/api/v1/health", used, nil, apitest.ForwardedFor, "192.0.2.7"), 200, want)
	}

	socket := e.MustSocket(key)
	setBlock(t, e, "6.6.6.6/32", false) // the X-Forwarded-For of MustSocket
	apitest.WantEnd(t, socket, "its address is blocked")
}

// OPTIONS / is a health probe only if no gateway route covers it. So it must not get the exceptions of a probe on its way to an application.
func TestGateway_OptionsOnTheRootIsNoHealthProbe(t *testing.T) {
	t.Parallel()
	var unavailable atomic.Bool
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Unavailable = unavailable.Load
		r.PathPrefix, r.Rules = "/", []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	options := func(from string) int { return e.Send("OPTIONS", "/", "", nil, apitest.ForwardedFor, from).Status }
	setBlock(t, e, "192.0.2.0/24", false)
	if blocked, other := options("192.0.2.7"), options("198.51.100.1"); blocked != 403 || other != 200 {
		t.Errorf("a blocked address got %d and another %d, want 403 and 200", blocked, other)
	}
	unavailable.Store(true)
	if got := options("198.51.100.1"); got != 503 {
		t.Errorf("an unavailable node responded with %d, want 503", got)
	}
}
