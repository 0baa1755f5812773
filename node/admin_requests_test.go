package node_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestRequests_FollowerGetsEachRecordOnce_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	asked, other, third := c.Members[0], c.Members[1], c.Members[2]
	send := func(m *nodetest.Member, paths ...string) {
		for _, path := range paths {
			nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+path, "", nil, nil, 404)
		}
	}
	var list adminapi.Requests
	// next calls until so many nodes are missing, and compares all that it has got meanwhile.
	next := func(query string, missing int, want ...string) (skipped []string) {
		t.Helper()
		var got []string
		nodetest.WaitFor(t, "the nodes' answers", func() error {
			address := nodetest.AdminURL(asked) + "/requests?status=404&" + query
			if list.Cursor != "" {
				address += "&after=" + list.Cursor
			}
			list = adminapi.Requests{}
			nodetest.Exchange(t, "GET", address, "", nil, &list, 200)
			for _, r := range list.Data {
				got = append(got, r.Node+r.Path)
			}
			skipped = append(skipped, list.SkippedOn...)
			if len(list.MissingNodes) != missing {
				return fmt.Errorf("no answer from %v, want %d nodes", list.MissingNodes, missing)
			}
			return nil
		})
		if !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		return skipped
	}
	a, b := asked.Config.Name, other.Config.Name

	send(asked, "/1")
	send(other, "/2")
	send(asked, "/3")
	next("limit=2", 0, a+"/3", b+"/2")
	if !list.More || list.Since == nil {
		t.Errorf("got %+v, want more and since", list)
	}
	send(other, "/4")
	send(asked, "/5", "/6")
	if skipped := next("limit=2", 0, a+"/6", a+"/5", b+"/4"); len(skipped) > 0 {
		t.Errorf("skipped on %v, want none", skipped)
	}
	send(third, "/7", "/8")
	if skipped := next("limit=1", 0, third.Config.Name+"/8"); !slices.Equal(skipped, []string{third.Config.Name}) {
		t.Errorf("skipped on %v, want the third node", skipped)
	}

	c.Stop(1)
	next("limit=9", 1)
	c.Start(1)
	c.WaitReady()
	send(other, "/9")
	if skipped := next("limit=9", 0, b+"/9"); !slices.Equal(skipped, []string{b}) {
		t.Errorf("skipped on %v, want the node that has restarted, once", skipped)
	}
	next("limit=9", 0)
}
