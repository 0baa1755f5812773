package consensus

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

func TestFreshness_CallerJoinsTheNextProbe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int64
		f := newFreshness(func(ctx context.Context, _ time.Duration) (uint64, error) {
			probes.Add(1)
			time.Sleep(10 * time.Millisecond)
			return 7, nil
		}, func(context.Context, uint64) error { return nil }, 5*time.Second)
		defer f.Close()
		if f.Fresh() {
			t.Error("fresh before anything was proved")
		}
		results := make(chan error, 12)
		catchUp := func() { results <- f.CatchUp(t.Context()) }
		go catchUp()
		synctest.Wait() // its probe is under way
		called := time.Now()
		for range 10 {
			go catchUp()
		}
		synctest.Wait()
		for range 11 {
			if err := <-results; err != nil {
				t.Fatal(err)
			}
		}
		if got := probes.Load(); got != 2 {
			t.Errorf("%d probes for 1 + 10 callers, want 2", got)
		}
		if at := f.asOf.Load(); at.Before(called) {
			t.Errorf("fresh as of %s before the callers came", called.Sub(*at))
		}
		if !f.Fresh() {
			t.Error("not fresh after a probe")
		}
		time.Sleep(5*time.Second + time.Millisecond)
		if f.Fresh() {
			t.Error("fresh beyond the greatest age")
		}
	})
}

func TestFreshness_ProbeTriesAgainAndGivesUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fail atomic.Int64
		fail.Store(5)
		f := newFreshness(func(context.Context, time.Duration) (uint64, error) {
			if fail.Add(-1) >= 0 {
				return 0, peer.ErrNotLeader
			}
			return 1, nil
		}, func(context.Context, uint64) error { return nil }, 5*time.Second)
		defer f.Close()
		if err := f.CatchUp(t.Context()); err != nil {
			t.Errorf("after five misses: %v", err)
		}
		fail.Store(1 << 40)
		began := time.Now()
		err := f.CatchUp(t.Context())
		if !errors.Is(err, state.ErrUnavailable) || time.Since(began) > probeRetries+time.Second {
			t.Errorf("without a leader: %v after %s", err, time.Since(began))
		}
	})
}

func TestFreshness_WaitsForASlowLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFreshness(func(ctx context.Context, _ time.Duration) (uint64, error) {
			select {
			case <-time.After(2 * time.Second):
				return 1, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}, func(context.Context, uint64) error { return nil }, 5*time.Second)
		defer f.Close()
		if err := f.CatchUp(t.Context()); err != nil || !f.Fresh() {
			t.Errorf("with a leader that needs two seconds for an entry: %v, fresh: %t", err, f.Fresh())
		}
	})
}

// A probe is as of its beginning, not of its end, and does not count before the entry was applied here.
func TestFreshness_AsOfTheAsking(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		applied := false
		f := newFreshness(func(context.Context, time.Duration) (uint64, error) {
			time.Sleep(300 * time.Millisecond)
			return 9, nil
		}, func(_ context.Context, index uint64) error {
			time.Sleep(200 * time.Millisecond)
			applied = index == 9
			return nil
		}, 5*time.Second)
		defer f.Close()
		t0 := time.Now()
		if err := f.CatchUp(t.Context()); err != nil || !applied {
			t.Fatalf("%v, applied: %t", err, applied)
		}
		if at := f.asOf.Load(); !at.Equal(t0) {
			t.Errorf("fresh as of %s after the asking, want 0s", at.Sub(t0))
		}
		if age, _ := f.Age(time.Now()); age != 500*time.Millisecond {
			t.Errorf("%s old, want 500ms", age)
		}
	})
}

func TestBarriers_OneEntryForAllWhoWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var entries atomic.Int64
		b := newBarriers(func(_ context.Context, cmd state.Command) (state.Result, error) {
			n := entries.Add(1)
			time.Sleep(time.Millisecond)
			return state.Result{Index: uint64(n)}, nil
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		results := make(chan uint64, 10)
		for range 10 {
			go func() {
				index, err := b.ask(ctx)
				if err != nil {
					t.Error(err)
				}
				results <- index
			}()
		}
		synctest.Wait()
		go func() {
			defer close(done)
			b.Run(ctx)
		}()
		for range 10 {
			if index := <-results; index != 1 {
				t.Errorf("answered with entry %d", index)
			}
		}
		time.Sleep(time.Second)
		if got := entries.Load(); got != 1 {
			t.Errorf("%d entries, want 1", got)
		}
		if index, err := b.ask(ctx); err != nil || index != 2 {
			t.Errorf("a later caller got entry %d, %v; want a new one", index, err)
		}
		cancel()
		<-done
	})
}

func TestFreshness_SlowProbesOverlap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const applying = 3500 * time.Millisecond
		f := newFreshness(func(context.Context, time.Duration) (uint64, error) { return 1, nil }, func(ctx context.Context, _ uint64) error {
			select {
			case <-time.After(applying):
			case <-ctx.Done():
			}
			return ctx.Err()
		}, 5*time.Second)
		defer f.Close()
		go f.Run(t.Context())
		time.Sleep(applying)
		for i := range 200 {
			time.Sleep(100 * time.Millisecond)
			if !f.Fresh() {
				t.Fatalf("stale at check %d", i)
			}
		}
	})
}
