package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/config/routes"
)

// The third node differs from the others in every combination of five ways. Each node has its own directory.
func TestDifferingValues_OnlyBetweenComparableNodes(t *testing.T) {
	t.Parallel()
	const rule, order, release, settings, unreported = 1, 2, 4, 8, 16
	for ways := range 2 * unreported {
		v := survey{ClusterStatus: new(adminapi.ClusterStatus), seen: map[string]observed{}}
		for i, own := range []int{0, 0, ways} {
			id, c := fmt.Sprint("node", i), config.Default()
			file := "/" + id + "/ca.pem"
			c.Routes = []routes.Entry{{Path: "/a"}, {Path: "/a"}}
			route := &c.Routes[own&order/order]
			*route = routes.Entry{Path: "/b", UpstreamCAFile: file, Rules: []routes.Rule{{Anonymous: own&rule != 0}}}
			if own&unreported == 0 {
				v.seen[id] = observed{found: findings{SettingsDigest: fmt.Sprint(own & settings), SectionDigests: c.LiveDigests()}}
			}
			if route.UpstreamCAFile != file {
				t.Fatalf("got the path %q after the digests, want %q", route.UpstreamCAFile, file)
			}
			v.Nodes = append(v.Nodes, adminapi.NodeStatus{ID: id, Name: id, Version: fmt.Sprint(own & release)})
		}
		if got, want := v.differingValues(), ways&^order == rule; (len(got) > 0) != want {
			t.Errorf("ways %05b: got %q, want a warning: %t", ways, got, want)
		}
	}
}

// node0 and node1 are of this release. node2 differs from them in trusted_proxies and in a live section, which it may not report.
func TestDifferingValues_SettingsOfTheFile(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(third *observed)
		want   []string
	}{
		{"same release", func(*observed) {}, []string{"auth.registration on node2", "trusted_proxies on node2"}},
		{"other live settings", func(o *observed) { o.found.SettingsDigest = "other" }, []string{"trusted_proxies on node2"}},
		{"previous release", func(o *observed) { o.found.SettingsDigest, o.found.AccessDigests = "other", nil }, nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := survey{ClusterStatus: new(adminapi.ClusterStatus), seen: map[string]observed{}}
			for i := range 3 {
				id, c := fmt.Sprint("node", i), config.Default()
				if i == 2 {
					c.TrustedProxies, c.Auth.Registration = []string{"10.0.0.1"}, "open"
				}
				seen := observed{found: findings{SectionDigests: c.LiveDigests(), AccessDigests: config.AccessDigests(&c)}}
				if i == 2 {
					test.change(&seen)
				}
				v.seen[id], v.Nodes = seen, append(v.Nodes, adminapi.NodeStatus{ID: id})
			}
			if got := v.differingValues(); !slices.EqualFunc(got, test.want, strings.Contains) {
				t.Errorf("got %q, want warnings with %q", got, test.want)
			}
		})
	}
}
