package peer

import (
	"errors"
	"strings"
	"testing"

	"sluice/node/datadir"
)

func TestAdvertised(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ configured, listener, want string }{
		{"", "127.0.0.1:7100", "127.0.0.1:7100"},
		{"node1.example:7200", "0.0.0.0:7100", "node1.example:7200"},
		{"node1.example:0", "0.0.0.0:7100", "node1.example:7100"},
		{"", "0.0.0.0:7100", ""},
		{"", "[::]:7100", ""},
		{"node1.example", "0.0.0.0:7100", ""},
	} {
		got, err := Advertised(tt.configured, advertisedAddr(tt.listener), "peer")
		if got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("advertised(%q, %q) = %q, %v, want %q", tt.configured, tt.listener, got, err, tt.want)
		}
	}
}

func TestAddressBook_WhoIsBelieved(t *testing.T) {
	t.Parallel()
	b, id := newAddressBook(), newNodeID()
	if _, err := b.Peer(id); !errors.Is(err, ErrNoAddress) {
		t.Errorf("unknown: %v", err)
	}
	want := func(address string) {
		t.Helper()
		if got, err := b.Peer(id); err != nil || got != address {
			t.Errorf("%q, %v, want %q", got, err, address)
		}
	}
	b.SetServers([]datadir.Member{{ID: id, Address: "raft:1"}})
	want("raft:1")
	b.SetState([]Addr{{ID: id, Peer: "state:1"}})
	want("state:1")
	b.Hear(Addr{ID: id, Peer: "heard:1"})
	want("heard:1")
	b.SetState([]Addr{{ID: id, Peer: "state:1"}}) // nothing new
	want("heard:1")
	b.SetState([]Addr{{ID: id, Peer: "state:2"}})
	want("state:2")
	b.Hear(Addr{ID: "node1", Peer: "x"})
	if _, err := b.Peer("node1"); err == nil || strings.Contains(err.Error(), "x ") {
		t.Error("a malformed id was believed")
	}
}
