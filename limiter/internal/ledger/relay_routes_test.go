package ledger_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

func TestRelay_Routes(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{17, 30, 99, 100, 200} {
		st := rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1}}}
		for i := range nodes {
			st.Rosters[0].Nodes = append(st.Rosters[0].Nodes, fmt.Sprint("n", i))
		}
		size := ledger.SegmentSize(nodes)
		for self := range nodes {
			l := ledger.New(table.Config{Self: fmt.Sprint("n", self), Inc: 1, SkewMillis: 1000, MaxBuckets: 64})
			l.SetState(st)
			r := &l.View.Load().Rosters[0]
			picked := map[uint16]bool{}
			for range size {
				l.Relay.Turn++
				mates, relays := l.Routes(r, l.GossipPeers(), 1)
				if len(mates) > size || len(relays) > size || len(mates)+1 < min(size, nodes-self/size*size) {
					t.Fatalf("%d nodes: node %d has %d mates and %d relays", nodes, self, len(mates), len(relays))
				}
				for _, p := range relays {
					picked[p] = true
					if r.Position(p)/size == self/size {
						t.Fatalf("%d nodes: node %d relays to its own segment", nodes, self)
					}
				}
			}
			if want := nodes - min(size, nodes-self/size*size); len(picked) != want {
				t.Fatalf("%d nodes: in turn node %d picks %d others, want %d", nodes, self, len(picked), want)
			}
		}
	}
}
