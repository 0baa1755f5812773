package consensus

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"sluice/raftfsm/state"
)

// Under a flood each queue takes what it may and no more, and counts the rest.
func TestQueues_Flood(t *testing.T) {
	const flood = 50_000
	check := func(name string, length, most int, rejected uint64, taken uint64) {
		t.Helper()
		if length != most || rejected != flood-taken {
			t.Errorf("%s: %d of %d in it and %d turned away out of %d, want %d and %d", name, length, most, rejected, flood, most, flood-taken)
		}
	}

	// Nobody proposes: all who ask wait, as while a leader hangs.
	b := newBarriers(func(ctx context.Context, _ state.Command) (state.Result, error) {
		<-ctx.Done()
		return state.Result{}, ctx.Err()
	})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for range maxBarrierWaiters {
		wg.Go(func() {
			if _, err := b.ask(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("a waiter's end: %v", err)
			}
		})
	}
	for b.count().Length < maxBarrierWaiters {
		runtime.Gosched()
	}
	for range flood - maxBarrierWaiters {
		if _, err := b.ask(ctx); !errors.Is(err, state.ErrUnavailable) {
			t.Fatalf("beyond the bound: %v", err)
		}
	}
	count := b.count()
	check("barriers", int(count.Length), int(count.Max), count.Rejected, maxBarrierWaiters)
	cancel()
	wg.Wait()

	p := newProposer("nod_x", func() *Raft { return nil }, nil, time.Now)
	for range maxProposals {
		if !p.own.Take() || !p.foreign.Take() {
			t.Fatal("a place is missing")
		}
	}
	envelope, err := state.Encode(state.Envelope{ProposedAt: 1, Command: state.Barrier{}})
	if err != nil {
		t.Fatal(err)
	}
	for range flood - maxProposals {
		if _, err := p.propose(t.Context(), [16]byte{}, state.Barrier{}); !errors.Is(err, state.ErrUnavailable) {
			t.Fatalf("a proposal beyond the bound: %v", err)
		}
	}
	count = p.own.Count("proposals")
	check("proposals", int(count.Length), int(count.Max), count.Rejected, maxProposals)
	r := new(Raft)
	p.consensus = func() *Raft { return r }
	for range flood - maxProposals {
		if _, err := p.serve(t.Context(), envelope); !errors.Is(err, state.ErrUnavailable) {
			t.Fatalf("a forwarded proposal beyond the bound: %v", err)
		}
	}
	count = p.foreign.Count("forwarded")
	check("forwarded", int(count.Length), int(count.Max), count.Rejected, maxProposals)
}
