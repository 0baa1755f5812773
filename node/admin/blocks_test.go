package admin_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestBlocks(t *testing.T) {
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
	for _, path := range []string{"/v1/blocks", adminapi.ListAuditEvents.Path() + "?event=block.added"} {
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
