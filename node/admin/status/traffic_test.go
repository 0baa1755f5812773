package status

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/traffic/warning"
	"sluice/node/adminapi"
)

func TestTrafficWarnings_JoinTheNodes(t *testing.T) {
	v := survey{
		ClusterStatus: &adminapi.ClusterStatus{Nodes: []adminapi.NodeStatus{{ID: "new"}, {ID: "old"}, {ID: "sound"}}},
		seen: map[string]observed{
			"old": {found: findings{Warnings: map[string][]string{
				"check_untrusted": {""}, warning.MisdirectedCall.Code: {""}, "preflight_refused": {"app"}, "outer_proxy": {"192.0.2.1", "192.0.2.2", "192.0.2.3"},
			}}},
			"new": {found: findings{Warnings: map[string][]string{
				"check_untrusted": {""}, "preflight_refused": {"app", "shop"}, "outer_proxy": {"192.0.2.4"}, "of_a_later_release": {""},
			}}},
		},
	}
	want := []string{
		"many clients came through 192.0.2.1, 192.0.2.2, 192.0.2.3 and 1 more in the last ten minutes, and they share the limits of such an address. " +
			"If that is your proxy or CDN, add its networks to trusted_proxies",
		"new, old refused forward-auth checks in the last ten minutes, because the sender of the check is not trusted to describe a request: " +
			"if it is your proxy, add its address to trusted_proxies; send no check through a load balancer, which removes its path. The log names the sender",
		"new, old refused a web page's CORS preflight in the last ten minutes (route app, shop). " + warning.RefusedPreflight.Cure,
		"old passed a request for one of Sluice's own endpoints to an application in the last ten minutes. " +
			"If the request is meant for Sluice, send it to a host name that is in api_hosts. The log shows the endpoint and its host",
	}
	if diff := cmp.Diff(want, v.trafficWarnings()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
