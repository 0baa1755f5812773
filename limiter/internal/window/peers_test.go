package window_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

// What a peer held at an earlier limit says what it holds at this one, but for a base that it lost with a restart.
func TestOutlook_LimitChangedSince(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	v := l.View.Load()
	r := v.Governing(sim.TestStart)
	for i := range 20 {
		rl := rule.Rule{Limit: 1, Window: 60, Algorithm: rule.FixedWindow}
		b := &table.Bucket{ID: rule.NewBucketID(&[16]byte{1}, "p", rl, []byte{byte(i)}), Span: 60_000, Alg: rule.FixedWindow}
		for pos, peer := range r.Peers {
			for _, said := range []int64{0, 1, 2, 30} {
				for _, lost := range []bool{false, true} {
					k := table.PeerState{Counters: wire.Counters{N: 7, Limit: said, Base: r.Share(rule.LowHash(&b.ID), pos, said) * rule.Unit}, Peer: peer}
					want := r.Share(rule.LowHash(&b.ID), pos, 8) * rule.Unit
					if lost && k.Base > 0 {
						k.Base, want = 0, 0
					}
					if got := window.PeerShareOf(v, b, r, pos, &k, 7, 8).Base; got != want {
						t.Fatalf("node %d said base %d at limit %d: believed to hold %d at 8, want %d", pos, k.Base, said, got, want)
					}
				}
			}
		}
	}
}
