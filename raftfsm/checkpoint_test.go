package raftfsm_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// digestsAt applies commands in batches of the given size, and returns the digests of the checkpoints by index.
// A nil command is a checkpoint. The digests are read after the last command.
func digestsAt(t *testing.T, batchSize int, commands ...state.Command) map[uint64][32]byte {
	t.Helper()
	f := fsmtest.Fresh(t)
	var moments []*raftfsm.Moment
	f.FSM.FollowCheckpoints(func(m *raftfsm.Moment) { moments = append(moments, m) })
	var batch []*raft.Log
	for i, command := range commands {
		e := state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: command}
		if command == nil {
			e.RequestID, e.Command = raftfsm.CheckpointID(), state.Barrier{}
		}
		batch = append(batch, fsmtest.LogOf(t, f.Index+uint64(i)+1, e))
		if len(batch) == batchSize || i == len(commands)-1 {
			f.FSM.ApplyBatch(batch)
			batch = nil
		}
	}
	digests := map[uint64][32]byte{}
	for _, m := range moments {
		digests[m.Header().Index-f.Index] = fsmtest.Get[[32]byte](t)(m.Digest(t.Context()))
		m.Close()
	}
	return digests
}

func TestCheckpoint_IsTheStateAtItsEntry(t *testing.T) {
	ada, bob, cy := fsmtest.Registration("ada", 1), fsmtest.Registration("bob", 1), fsmtest.Registration("cy", 1)
	single := digestsAt(t, 1, ada, nil, state.Barrier{}, bob, nil)
	if len(single) != 2 || single[2] == single[5] {
		t.Fatalf("digests by entry: %x; want different ones at 2 and 5", single)
	}
	batched := digestsAt(t, 100, ada, nil, state.Barrier{}, bob, nil, cy)
	other := digestsAt(t, 100, ada, nil, state.Barrier{}, cy, nil)
	for _, index := range []uint64{2, 5} {
		if batched[index] != single[index] {
			t.Errorf("entry %d: the digest is %x in one batch, and %x in single entries", index, batched[index], single[index])
		}
	}
	if other[2] != single[2] || other[5] == single[5] {
		t.Errorf("a log with another entry 4 has the digests %x, want only that of entry 5 to differ from %x", other, single)
	}
}

func TestCheckpoint_DigestEndsWithItsContext(t *testing.T) {
	m := fsmtest.Get[*raftfsm.Moment](t)(fsmtest.GoldenState(t).FSM.Moment())
	defer m.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := m.Digest(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Digest returned %v, want %v", err, context.Canceled)
	}
}

// BenchmarkCheckpoint hashes a state with a million keys. Each has an audit event and a record of its use.
func BenchmarkCheckpoint(b *testing.B) {
	const keys = 1_000_000
	f := fsmtest.Fresh(b)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Register("ada")
	numbers := numbersFrom(0, keys)
	applyItems(f, encodeImport(f, numbers), keys)
	applyItems(f, encodeUses(f, numbers), keys)
	for first := 0; first < keys; first += 100 {
		var audit state.AppendAudit
		for _, i := range numbers[first : first+100] {
			audit.Events = append(audit.Events, fsmtest.Event("evt"+numberedID(i)[3:], "org_ada", "api_key.created", f.Now))
		}
		f.Must(audit)
	}
	m := fsmtest.Get[*raftfsm.Moment](b)(f.FSM.Moment())
	defer m.Close()
	var spent time.Duration
	for b.Loop() {
		before := processorTime(b)
		fsmtest.Get[[32]byte](b)(m.Digest(b.Context()))
		spent += processorTime(b) - before
	}
	b.ReportMetric(spent.Seconds()/float64(b.N), "cpu-s/op")
}
