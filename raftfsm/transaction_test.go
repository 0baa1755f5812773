package raftfsm_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// addresses returns n IPv4 addresses that begin with first.
func addresses(first byte, n int) state.PackedNetworks {
	list := make([]netip.Prefix, n)
	for i := range list {
		list[i] = netip.PrefixFrom(netip.AddrFrom4([4]byte{first, 200, byte(i >> 8), byte(i)}), 32)
	}
	return state.PackNetworks(list)
}

// The list stopped every node of 0.6.0. It comes when old request ids expire, so a cache has followed deletions that the refusal drops.
func TestApply_RefusesWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	var logs []*raft.Log
	add := func(id [16]byte, c state.Command) {
		logs = append(logs, fsmtest.LogOf(t, uint64(len(logs)+1), state.Envelope{RequestID: id, ProposedAt: f.Now, Command: c}))
	}
	add(f.RequestID(), state.RaiseLevel{Level: 6})
	for range 4200 {
		add(f.RequestID(), state.AppendAudit{})
	}
	f.Now += 3600_000
	id, list := f.RequestID(), state.SetBlocks{Networks: addresses(10, 12_000), Block: state.Block{Note: strings.Repeat("n", 200)}}
	add(id, list)
	add(id, list)
	add(f.RequestID(), state.SetBlocks{Networks: addresses(11, 2)})

	alone, restarted := fsmtest.Fresh(t), fsmtest.Fresh(t)
	n := len(logs) - 3
	together := f.FSM.ApplyBatch(logs)[n:]
	alone.FSM.ApplyBatch(logs[:n])
	for i, want := range []string{state.CodeChangeTooLarge, state.CodeChangeTooLarge, ""} {
		for _, answer := range []any{together[i], alone.FSM.Apply(logs[n+i])} {
			if result, ok := answer.(state.Result); !ok || result.Refused != want {
				t.Fatalf("entry %d: the answer is %+v, want the refusal %q", n+i+1, answer, want)
			}
		}
		if i == 1 { // a restore empties the caches
			if err := restarted.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, alone.FSM))); err != nil {
				t.Fatal(err)
			}
		}
	}
	restarted.FSM.Apply(logs[n+2])
	for name, other := range map[string]*fsmtest.Fixture{"single entries": alone, "a restore": restarted} {
		if fsmtest.Digest(t, other.FSM) != fsmtest.Digest(t, f.FSM) {
			t.Errorf("the state after %s differs from that after one batch", name)
		}
	}
	if blocks := fsmtest.Get[[]state.Block](t)(f.View.Blocks()); len(blocks) != 2 {
		t.Errorf("%d blocks are stored, want the 2 of the last entry", len(blocks))
	}
}
