package admin

import (
	"fmt"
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
