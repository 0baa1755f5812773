package check_test

import (
	"os"
	"regexp"
	"testing"
	"time"

	bootstrap "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	extauthz "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3" // named in the example
	manager "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/http/early_header_mutation/header_mutation/v3" // this one too
	"google.golang.org/protobuf/encoding/protojson"
	"sigs.k8s.io/yaml"
)

// readEnvoy reads the example as Envoy does: unknown fields, wrong types and what its validation rules refuse are errors, inside of
// typed configurations too.
func readEnvoy(t *testing.T) (*bootstrap.Bootstrap, *manager.HttpConnectionManager) {
	t.Helper()
	text, err := os.ReadFile("../forward-auth/envoy.yaml")
	if err != nil {
		t.Fatal(err)
	}
	asJSON, err := yaml.YAMLToJSONStrict(text)
	if err != nil {
		t.Fatal(err)
	}
	var b bootstrap.Bootstrap
	if err := protojson.Unmarshal(asJSON, &b); err != nil {
		t.Fatal(err)
	}
	valid(t, &b)
	var m manager.HttpConnectionManager
	if err := b.GetStaticResources().GetListeners()[0].GetFilterChains()[0].GetFilters()[0].GetTypedConfig().UnmarshalTo(&m); err != nil {
		t.Fatal(err)
	}
	return &b, &m
}

func TestEnvoy_PassesWebSocketsAndLongResponses(t *testing.T) {
	_, m := readEnvoy(t)
	routes := m.GetRouteConfig().GetVirtualHosts()[0].GetRoutes()
	app := routes[len(routes)-1].GetRoute()
	if got := app.GetUpgradeConfigs(); len(got) != 1 || got[0].GetUpgradeType() != "websocket" || got[0].GetEnabled() != nil {
		t.Errorf("got the upgrades %v, want only websocket", got)
	}
	if got := m.GetUpgradeConfigs(); got != nil { // they would apply to the route without a check, and could name other filters
		t.Errorf("got the upgrades %v for all routes, want none", got)
	}
	if got := app.GetTimeout(); got == nil || got.AsDuration() != 0 { // left out, it is 15 s
		t.Errorf("got the timeout %v for a whole response, want 0s", got)
	}
	haproxy, err := os.ReadFile("../forward-auth/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`timeout server (\w+)`).FindSubmatch(haproxy)[1]
	if got := app.GetIdleTimeout().AsDuration().String(); got != string(want) {
		t.Errorf("got the idle_timeout %s, want HAProxy's %s", got, want)
	}
}

func TestEnvoy(t *testing.T) {
	b, m := readEnvoy(t)
	if !m.GetUseRemoteAddress().GetValue() {
		t.Error("use_remote_address is off, so a client can choose its address")
	}
	var auth extauthz.ExtAuthz
	if err := m.GetHttpFilters()[0].GetTypedConfig().UnmarshalTo(&auth); err != nil {
		t.Fatal(err)
	}
	clusters := make(map[string]bool)
	for _, c := range b.GetStaticResources().GetClusters() {
		clusters[c.GetName()] = true
		for _, check := range c.GetHealthChecks() {
			if got, want := check.GetNoTrafficInterval().AsDuration(), check.GetInterval().AsDuration(); got != want {
				t.Errorf("%s: no_traffic_interval is %v, want %v", c.GetName(), got, want)
			}
		}
		if c.GetName() == "sluice" && (len(c.GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()) != 3 || c.GetHealthChecks()[0].GetHttpHealthCheck().GetPath() != "/readyz?noleader") {
			t.Error("the cluster sluice is not three nodes that /readyz is asked of")
		}
	}
	service := auth.GetHttpService()
	for _, route := range m.GetRouteConfig().GetVirtualHosts()[0].GetRoutes() {
		if !clusters[service.GetServerUri().GetCluster()] || !clusters[route.GetRoute().GetCluster()] {
			t.Error("a cluster that is named is not there")
		}
	}
	if auth.GetFailureModeAllow() || service.GetPathPrefix() != "/api/v1/auth/verify/envoy" || service.GetServerUri().GetTimeout().AsDuration() <= 0 {
		t.Error("the filter lets requests pass that were not checked, or asks elsewhere")
	}
	var try time.Duration
	for _, h := range service.GetAuthorizationRequest().GetHeadersToAdd() {
		if h.GetKey() == "x-envoy-upstream-rq-per-try-timeout-ms" {
			var err error
			if try, err = time.ParseDuration(h.GetValue() + "ms"); err != nil {
				t.Error(err)
			}
		}
	}
	all, pause := service.GetServerUri().GetTimeout().AsDuration(), service.GetRetryPolicy().GetRetryBackOff().GetBaseInterval().AsDuration()
	if try <= 0 || pause <= 0 || try+pause >= 3*time.Second || all < 2*try {
		t.Errorf("one try may take %v, the pause after it %v, and all tries %v: want another node to answer within 3 s", try, pause, all)
	}
}
