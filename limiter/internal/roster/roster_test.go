package roster_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// Shares add up to the limit exactly, differ by one at most, and never fall as the limit rises.
func TestRoster_Shares(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 20; n++ {
		s := rule.State{Rosters: []rule.Roster{{Index: 1}}}
		for i := range n {
			s.Rosters[0].Nodes = append(s.Rosters[0].Nodes, fmt.Sprint("node", i))
		}
		r := roster.NewView(s, roster.NewPeerTable(), "node0", nil).Governing(0)
		for low := range uint64(10) {
			before := make([]int64, n)
			for limit := range int64(3*n + 2) {
				var sum int64
				for pos := range n {
					got := r.Share(low, pos, limit)
					if got < before[pos] || got < limit/int64(n) || got > limit/int64(n)+1 {
						t.Fatalf("%d nodes, limit %d: node %d holds %d after %d", n, limit, pos, got, before[pos])
					}
					before[pos] = got
					sum += got
				}
				if sum != limit {
					t.Fatalf("%d nodes: shares of %d add up to %d", n, limit, sum)
				}
			}
		}
	}
}

// A small limit lies on the first node. The shares still add up to the limit, and never fall as the limit rises.
func TestRoster_WholeShares(t *testing.T) {
	t.Parallel()
	for n := 1; n <= 20; n++ {
		s := rule.State{Rosters: []rule.Roster{{Index: 1, Whole: true}}}
		for i := range n {
			s.Rosters[0].Nodes = append(s.Rosters[0].Nodes, fmt.Sprint("node", i))
		}
		r := roster.NewView(s, roster.NewPeerTable(), "node0", nil).Governing(0)
		low, before := uint64(n), make([]int64, n)
		for limit := range int64(4*n + 2) {
			var sum int64
			for pos := range n {
				got := r.Share(low, pos, limit)
				if got < before[pos] {
					t.Fatalf("%d nodes, limit %d: node %d holds %d, want at least the %d of a lower limit", n, limit, pos, got, before[pos])
				}
				before[pos] = got
				sum += got
			}
			if sum != limit {
				t.Fatalf("%d nodes: shares of %d add up to %d", n, limit, sum)
			}
			if got, want := before[r.First(low)], max(min(limit, 3), rule.CeilDiv(limit, int64(n))); got != want {
				t.Fatalf("%d nodes, limit %d: the first node holds %d, want %d", n, limit, got, want)
			}
		}
	}
}

func TestView_Governing(t *testing.T) {
	t.Parallel()
	v := roster.NewView(rule.State{Rosters: []rule.Roster{
		{Index: 9, FromMillis: 500, Nodes: []string{"c"}},
		{Index: 2, Nodes: []string{"a"}},
		{Index: 7, FromMillis: 500, Nodes: []string{"b", "b"}},
	}}, roster.NewPeerTable(), "b", nil)
	for begin, want := range map[int64]uint64{0: 2, 499: 2, 500: 9, 9000: 9} {
		if got := v.Governing(begin); got == nil || got.Index != want {
			t.Errorf("at %d: got %+v, want roster %d", begin, got, want)
		}
	}
	if v.Governing(-1) != nil {
		t.Error("a roster governs a window before all rosters")
	}
	if len(v.Rosters[1].Peers) != 1 {
		t.Error("a node named twice counts twice")
	}
}

func TestGenerationID_KeepsWhatOthersGoBy(t *testing.T) {
	t.Parallel()
	id := rule.NewBucketID(&[16]byte{1}, "p", rule.Rule{Limit: 1, Window: 60, Algorithm: rule.FixedWindow}, []byte("s"))
	seen := map[rule.BucketID]bool{id: true}
	for n := range uint64(1000) {
		g := roster.GenerationID(id, n)
		if rule.Class(&g) != rule.Class(&id) || rule.LowHash(&g) != rule.LowHash(&id) || rule.ShardOf(&g) != rule.ShardOf(&id) || seen[g] {
			t.Fatalf("generation %d of %x is %x", n, id, g)
		}
		seen[g] = true
	}
}
