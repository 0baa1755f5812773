package raftfsm_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestQuotaCache_NeverChangesTheState(t *testing.T) {
	t.Parallel()
	const quotas = 40
	var want [32]byte
	for _, tt := range []struct{ bytes, least, most int }{{0, 0, 0}, {2000, 1, 20}, {1 << 20, quotas, 2 * quotas}} {
		f, random := fsmtest.Fresh(t), rand.New(rand.NewPCG(1, 2))
		draw := func() {
			for range 3 {
				applyAll(t, f.FSM, drawEntries(f, random.Perm(quotas), 4, true), func() int { return 1 + random.IntN(5) })
			}
		}
		f.FSM.ResizeQuotaCache(tt.bytes)
		f.Must(state.RaiseLevel{Level: state.Level})

		// A record is deleted and made again.
		id := fsmtest.Month(quotas)
		f.SpendQuota(7, id, 30)
		f.Now += 31 * 86_400_000
		f.Must(state.Horizon{Until: f.Now + 5000})
		prune := quota.Prune{At: f.Now, Records: []quota.Unused{{Quota: id, Dates: quota.DatesOf(id, f.Now)}}}
		if deleted := f.Must(state.PruneQuotas{Prune: quota.Encode(prune)}).Count; deleted != 1 {
			t.Fatalf("%d records were deleted, want 1", deleted)
		}
		f.SpendQuota(7, id, 20)
		draw()

		// A restore takes back what the cache has seen.
		snapshot := fsmtest.TakeSnapshot(t, f.FSM)
		draw()
		if n := f.FSM.CachedQuotas(); n < tt.least || n > tt.most {
			t.Errorf("a cache of %d bytes holds %d records, want %d to %d", tt.bytes, n, tt.least, tt.most)
		}
		if err := f.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
			t.Fatal(err)
		}
		draw()

		if got := fsmtest.Digest(t, f.FSM); tt.bytes == 0 {
			want = got
		} else if got != want {
			t.Errorf("a cache of %d bytes changes the state", tt.bytes)
		}
	}
}

// The rules on a plain map have neither batches nor caches.
func TestApply_StoresTheSameQuotasAsAMap(t *testing.T) {
	t.Parallel()
	const owners = 200
	for seed := range uint64(3) {
		f, random := fsmtest.Fresh(t), rand.New(rand.NewPCG(seed, 2))
		c := newFreeTier(f, owners)
		for round := range 30 {
			c.serve(100, func() int { return random.IntN(owners) })
			f.Index++ // for an entry that is refused, because its Sync names no file
			refused := state.SyncQuotas{Node: "node_0", Sync: quota.Encode(&quota.Sync{Items: make([]quota.Item, 3)})}
			c.entries = append(c.entries, fsmtest.LogOf(t, f.Index, state.Envelope{ProposedAt: f.Now, Command: refused}))
			if round%10 != 9 {
				continue
			}
			applyAll(t, f.FSM, c.entries, func() int { return 1 + random.IntN(4) })
			c.entries = nil
			for key, want := range c.values {
				if got := fsmtest.Get[[]byte](t)(f.View.Quota([]byte(key))); !bytes.Equal(got, want) {
					t.Fatalf("seed %d, round %d: key %x has %x, want %x", seed, round, key, got, want)
				}
			}
			if err := f.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
				t.Fatal(err)
			}
		}
	}
}
