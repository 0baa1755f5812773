package rules_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

func block(network string, until int64) state.SetBlock {
	return state.SetBlock{Block: state.Block{Network: network, ExpiresAt: until}}
}

func TestSet(t *testing.T) {
	f := fsmtest.Fresh(t)
	want := func(blocked bool, at int64, addresses ...string) {
		t.Helper()
		for _, a := range addresses {
			if f.View.Blocked(netip.MustParseAddr(a), at) != blocked {
				t.Errorf("%s at %d: want blocked = %v", a, at, blocked)
			}
		}
	}
	for _, network := range []string{"", "192.0.2.1", "192.0.2.1/24", "2001:DB8::/32"} {
		f.Refused(state.CodeInvalid, block(network, 0))
	}
	want(false, 1, "192.0.2.1")
	f.Must(block("192.0.2.0/25", 100))
	f.Must(block("192.0.2.1/32", 10))
	f.Must(block("2001:db8::/64", 0))
	want(true, 99, "192.0.2.1", "192.0.2.127", "::ffff:192.0.2.9", "2001:db8::1%eth0")
	want(false, 99, "192.0.2.128", "2001:db8:0:1::1")
	want(false, 100, "192.0.2.1")

	snapshot := fsmtest.TakeSnapshot(t, f.FSM)
	remove := state.SetBlock{Block: state.Block{Network: "2001:db8::/64"}, Remove: true}
	f.Must(remove)
	f.Refused(state.CodeNotFound, remove)
	want(false, 1, "2001:db8::1")
	if err := f.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
		t.Fatal(err)
	}
	want(true, 1, "2001:db8::1")
}

func TestSet_FullTable(t *testing.T) {
	store := recordtest.New()
	for i := range state.MaxBlocks {
		b := block(fmt.Sprintf("2001:db8::%x/128", i+1), int64(i)).Block
		store.Set(record.Block.Key(b.Network), b)
	}
	for i, want := range []string{state.CodeConflict, "", ""} {
		c := block("192.0.2.0/24", 0)
		c.PruneAt = int64(i % 2) // makes room for one; replacing needs no room
		entry := fsmtest.LogOf(t, uint64(i+1), state.Envelope{Command: c})
		if got := fsmtest.Get[state.Result](t)(store.Apply(entry.Index, entry.Data)); got.Refused != want {
			t.Errorf("step %d: got %+v, want %q", i, got, want)
		}
	}
	view, addr := record.NewView(store), netip.MustParseAddr("2001:db8:1::")
	allocations := testing.AllocsPerRun(100, func() {
		store.Epochs().Raise(state.OnRecord("key_a"))
		view.Blocked(addr, 1)
	})
	if allocations != 0 {
		t.Errorf("a look-up after an unrelated change makes %v allocations", allocations)
	}
}

func FuzzPackedNetworks(f *testing.F) {
	for _, text := range []string{"192.0.2.128/25", "192.0.2.7/32", "2001:db8::/33", "::1/128"} {
		list := []netip.Prefix{netip.MustParsePrefix(text), netip.MustParsePrefix("10.0.0.0/8")}
		packed := state.PackNetworks(list)
		if !slices.Equal(packed.Unpack(), list) || packed[:len(packed)-1].Unpack() != nil {
			f.Errorf("%v comes back as %v, or is accepted without its last byte", list, packed.Unpack())
		}
		f.Add([]byte(packed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		list := state.PackedNetworks(data).Unpack()
		if back := state.PackNetworks(list).Unpack(); !slices.Equal(back, list) {
			t.Errorf("%v comes back as %v", list, back)
		}
	})
}

func TestSetBlocks_SharedNote(t *testing.T) {
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level7})
	a, b := netip.MustParsePrefix("192.0.2.1/32"), netip.MustParsePrefix("192.0.2.2/32")
	set := func(note string, networks ...netip.Prefix) {
		f.Must(state.SetBlocks{Networks: state.PackNetworks(networks), Block: state.Block{Note: note}})
	}
	set("the list's note", a, b)
	set("own", a)
	set("own", a)
	if err := f.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	want := []state.Block{{Network: a.String(), Note: "own"}, {Network: b.String(), Note: "the list's note"}}
	if got := fsmtest.Get[[]state.Block](t)(f.View.Blocks()); !slices.Equal(got, want) {
		t.Errorf("the blocks are %+v, want %+v", got, want)
	}
	set("", b)
	set("", b)
	if bytes.Contains(fsmtest.TakeSnapshot(t, f.FSM), []byte("the list's note")) {
		t.Error("a note that no block has is still stored after the next change")
	}
}
