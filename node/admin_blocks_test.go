package node_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

func TestBlocks(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Hourly))
	m := c.Members[c.Followers()[0]]
	everywhere := func(want int) {
		t.Helper()
		for _, other := range c.Members {
			nodetest.WaitCaughtUp(t, other.Node, m.Node)
			if got := nodetest.Verify(t, other, "192.0.2.7"); got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		}
	}
	for in, field := range map[adminapi.BlockRequest]string{
		{}: "network", {Network: "example.com"}: "network", {Network: "192.0.2.0/33"}: "network", {Network: "::/0"}: "everybody",
		{Network: "::ffff:0:0/96"}: "everybody", {Network: "192.0.2.7", Seconds: -1}: "seconds", {Network: "192.0.2.7", Seconds: 1 << 62}: "seconds",
		{Network: "192.0.2.7", Note: strings.Repeat("x", 501)}: "note",
	} {
		if err := nodetest.AdminPost(m, "/v1/blocks", in, new(adminapi.Block)); !nodetest.Refused(err, "invalid_input", field) {
			t.Errorf("%+v: got %v, want a refusal with %q", in, err, field)
		}
	}
	everywhere(200)
	var added adminapi.Block
	err := nodetest.AdminPost(m, "/v1/blocks", adminapi.BlockRequest{Network: "::ffff:192.0.2.9/120", Seconds: 3600, Note: "scraper"}, &added)
	if err != nil || added.Network != "192.0.2.0/24" || added.ExpiresAt == nil {
		t.Fatalf("got %+v, %v", added, err)
	}
	everywhere(403)
	for _, path := range []string{"/v1/blocks", adminapi.ListAuditEvents.Endpoint.Path() + "?event=block.added"} {
		var list json.RawMessage
		nodetest.AdminCall(t, m, path, nil, &list)
		if text := string(list); !strings.Contains(text, "scraper") || !strings.Contains(text, added.Network) {
			t.Errorf("%s: %s", path, text)
		}
	}
	remove := func(network string) error {
		return nodetest.AdminPost(m, "/v1/blocks/remove", adminapi.UnblockRequest{Network: network}, new(adminapi.Unblocked))
	}
	if err := remove("192.0.2.7"); !nodetest.Refused(err, "not_found", "192.0.2.7/32") {
		t.Errorf("a part of a block: %v", err)
	}
	if err := remove(added.Network); err != nil {
		t.Fatal(err)
	}
	everywhere(200)
}

func TestBlocks_Lists(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Hourly)).Members[0]
	want := func(status int) {
		t.Helper()
		if got := nodetest.Verify(t, m, "192.0.2.7"); got != status {
			t.Errorf("got %d, want %d", got, status)
		}
	}
	many := func(call string, first byte, n int, last string) (out adminapi.ChangedBlocks, err error) {
		in := adminapi.UnblocksRequest{Networks: []string{"192.0.2.7"}, Note: "a list"}
		for i := range n {
			in.Networks = append(in.Networks, fmt.Sprintf("%d.0.%d.%d", first, i>>8, i&255))
		}
		in.Networks = append(in.Networks, last)
		err = nodetest.AdminPost(m, "/v1/blocks/"+call, in, &out)
		return out, err
	}
	if _, err := many("add-many", 10, 5, "nonsense"); !nodetest.Refused(err, "invalid_input", "networks[6]") {
		t.Errorf("a list with a mistake: %v", err)
	}
	if _, err := many("add-many", 10, 12_000, "192.0.2.7"); !nodetest.Refused(err, "invalid_input", "split the list") {
		t.Errorf("too long a list: %v", err)
	}
	if _, err := many("add-many", 10, 30_000, "192.0.2.7"); !nodetest.Refused(err, "invalid_input", "at most 20000") {
		t.Errorf("a list that no split would help: got %v, want the cluster's bound", err)
	}
	want(200)
	if out, err := many("add-many", 10, 11_999, "192.0.2.7/32"); err != nil || out.Count != 12_000 {
		t.Fatalf("the longest list: %+v, %v", out, err)
	}
	want(403)
	if out, err := many("remove-many", 10, 2, "2001:db8::/32"); err != nil || out.Count != 3 {
		t.Fatalf("removed %+v, %v", out, err)
	}
	if _, err := many("add-many", 240, 9000, "2001:db8::/32"); !nodetest.Refused(err, "conflict", "20000") {
		t.Errorf("more than a cluster holds: %v", err)
	}
	want(200)
	if err := nodetest.AdminPost(m, "/v1/blocks", adminapi.BlockRequest{Network: "192.0.2.7"}, new(adminapi.Block)); err != nil {
		t.Errorf("one network beside a long list: %v", err)
	}
}

func TestBlocks_AListShortensNoBlock(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Hourly)).Members[0]
	networks := []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"}
	for i, seconds := range []int64{0, 7200, 600} {
		nodetest.AdminCall(t, m, "/v1/blocks", adminapi.BlockRequest{Network: networks[i], Seconds: seconds, Note: "own"}, new(adminapi.Block))
	}
	wantBlocks := func(want string) {
		t.Helper()
		var list struct{ Data []adminapi.Block }
		nodetest.AdminCall(t, m, "/v1/blocks", nil, &list)
		var got []string
		for _, b := range list.Data {
			if b.ExpiresAt == nil {
				b.Note += " for ever"
			}
			got = append(got, b.Note)
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("the blocks are %q, want %s", got, want)
		}
	}
	for _, step := range []struct {
		networks      []string
		seconds, kept int64
		want          string
	}{
		{networks[:1], 3600, 1, "own for ever, own, own"},
		{networks, 3600, 2, "own for ever, own, list, list"},
		{networks[:2], 0, 1, "own for ever, list for ever, list, list"},
	} {
		var out adminapi.ChangedBlocks
		err := nodetest.AdminPost(m, "/v1/blocks/add-many", adminapi.BlocksRequest{Networks: step.networks, Seconds: step.seconds, Note: "list"}, &out)
		if err != nil || out.Count != int64(len(step.networks)) || out.Kept != step.kept {
			t.Errorf("got %+v and %v, want %d blocked and %d kept", out, err, len(step.networks), step.kept)
		}
		wantBlocks(step.want)
	}
	nodetest.AdminCall(t, m, "/v1/blocks", adminapi.BlockRequest{Network: networks[0], Seconds: 600, Note: "shortened"}, new(adminapi.Block))
	wantBlocks("shortened, list for ever, list, list")
}

// longestList returns the longest list of IPv4 addresses, with the longest note that is stored.
func longestList() adminapi.BlocksRequest {
	in := adminapi.BlocksRequest{Note: strings.Repeat("n", 256)}
	for i := range 12_000 {
		in.Networks = append(in.Networks, fmt.Sprintf("203.100.%d.%d", 100+i>>8, i&255))
	}
	return in
}

func TestBlocks_LongestListAfterManyHaveExpired_Long(t *testing.T) {
	longtest.Skip(t)
	m := nodetest.Start(t, 2, nodetest.WithConfig(nodetest.Hourly)).Members[0]
	// Expired blocks count until the other node has confirmed the clock. From then on, each change removes them first.
	nodetest.WaitFor(t, "a confirmed clock", func() error {
		probe := state.SetBlock{Block: state.Block{Network: "192.0.2.0/24", ExpiresAt: 1}}
		if _, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), probe); err != nil {
			return err
		}
		err := nodetest.AdminPost(m, "/v1/blocks/remove", adminapi.UnblockRequest{Network: probe.Block.Network}, new(adminapi.Unblocked))
		if !nodetest.Refused(err, "not_found", "") {
			return fmt.Errorf("removing an expired block: %v", err)
		}
		return nil
	})
	expired := make([]netip.Prefix, 18_000)
	for i := range expired {
		expired[i] = netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(i >> 8), byte(i)}), 16)
	}
	old := state.SetBlocks{Networks: state.PackNetworks(expired), Block: state.Block{ExpiresAt: 1, Note: "old"}}
	if result, err := m.Node.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), old); err != nil || result.Count != len(expired) {
		t.Fatalf("the old list has the result %+v, %v", result, err)
	}
	in, out := longestList(), new(adminapi.ChangedBlocks)
	if err := nodetest.AdminPost(m, "/v1/blocks/add-many", in, out); err != nil || out.Count != 12_000 {
		t.Fatalf("%d networks are blocked, want 12000; %v", out.Count, err)
	}
	if got := nodetest.Verify(t, m, "203.100.100.1"); got != 403 {
		t.Errorf("a blocked address gets %d, want 403", got)
	}
	var list struct{ Data []adminapi.Block }
	nodetest.AdminCall(t, m, "/v1/blocks", nil, &list)
	if len(list.Data) != 12_000 || list.Data[0].Note != in.Note {
		t.Errorf("the list has %d blocks, want 12000 with their note", len(list.Data))
	}
}
