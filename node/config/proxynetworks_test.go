package config

import (
	"strings"
	"testing"

	"sluice/node/base/finding"
)

func TestAllowedNetworks_WarnOfAnOverlapWithProxies(t *testing.T) {
	t.Parallel()
	const office = "[[routes]]\npath = '/office'\nallowed_networks = ['10.1.0.0/16', '2001:db8::/32']\nrules = [{ methods = ['*'] }]\n"
	for proxies, want := range map[string]string{
		"":                      "",
		"10.0.0.5 127.0.0.0/8":  "",
		"10.1.0.5":              "routes[0].allowed_networks overlaps 10.1.0.5/32 in trusted_proxies",
		"10.1.0.5 10.0.0.0/8":   "overlaps 10.0.0.0/8 in trusted_proxies. A balancer there",
		"::1 2001:db8:0:1::/64": "overlaps 2001:db8:0:1::/64",
	} {
		own := Default()
		own.TrustedProxies = strings.Fields(proxies)
		got := strings.Join(finding.Texts(mustOverlay(t, own, office+routeRequiring("app", "")).Config.proxyNetworkFindings()), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "\n") {
			t.Errorf("trusting %q: got %q, want only %q", proxies, got, want)
		}
	}
}
