package node_test

import (
	"strings"
	"testing"

	"sluice/node/config"
	"sluice/node/nodetest"
)

func TestStatus_WarnsOfRefusedChecksAtAnotherNode(t *testing.T) {
	t.Parallel()
	routed, err := config.DefaultsWith([]string{`SLUICE_ROUTES=[{ name = "app", path = "/", rules = [{ methods = ["*"] }] }]`})
	if err != nil {
		t.Fatal(err)
	}
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Routes, cfg.TrustedProxies = routed.Routes, nil
	}))
	nodetest.Exchange(t, "GET", nodetest.PublicURL(c.Members[1])+"/api/v1/auth/verify/envoy/orders", "", nil, nil, 403)
	status, err := nodetest.ClusterStatus(c.Members[0])
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(status.Warnings, "\n"); strings.Count(got, "trusted_proxies") != 1 {
		t.Errorf("the warnings are %q, want one that names trusted_proxies", got)
	}
	if got := strings.Join(status.Causes, "\n"); strings.Contains(got, "trusted_proxies") {
		t.Errorf("the causes are %q, want none that a stranger can make", got)
	}
}
