package window_test

import (
	"bytes"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

func FuzzReadHandoff(f *testing.F) {
	s := sim.LeaveSim(2, rule.Rule{Limit: 10, Window: 3600, Algorithm: rule.SlidingWindow})
	s.Spend(3)
	sim.Depart(s, s.Nodes[0])
	var data bytes.Buffer
	if _, err := ledger.WriteHandoff(&data, s.Nodes[0].Led); err != nil {
		f.Fatal(err)
	}
	f.Add(data.Bytes())
	f.Add([]byte(roster.HandoffMagic))
	f.Fuzz(func(t *testing.T, data []byte) {
		q, _, err := roster.ReadHandoff(bytes.NewReader(data), 1000)
		if err != nil {
			return
		}
		for _, i := range q.Lists {
			for _, e := range *i.Entries.Load() {
				if i.Covers(e.Grid(), e.N) && (e.Span.End(e.N+1) <= e.Span.Begin(e.N) || e.Used < 0) {
					t.Fatalf("covers %+v", e)
				}
			}
		}
	})
}
