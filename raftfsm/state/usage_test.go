package state_test

import (
	"bytes"
	"math"
	"net/netip"
	"testing"

	"sluice/raftfsm/state"
)

// Valid rows stay valid if they are added up and written again, and keep their names.
func FuzzUsageRows(f *testing.F) {
	var w state.UsageWriter
	w.Add([]byte("PPorg_1\x00\x00key_1"), state.UsageCells{}.Append(0, state.UsageCounts{1, 0, 300}).Append(23, state.UsageCounts{0, 1<<53 - 1}))
	w.Add([]byte("PPorg_1\x00acme\x00key_2"), state.UsageCells{}.Append(state.WholeDay, state.UsageCounts{7}))
	if !state.ValidUsage(w.Rows) {
		f.Fatal("the seed is not valid")
	}
	f.Add(w.Rows)
	f.Fuzz(func(t *testing.T, rows []byte) {
		if !state.ValidUsage(rows) {
			return
		}
		var out state.UsageWriter
		var previous state.UsageCells
		for r := (state.UsageReader{Rest: rows}); r.Next(); previous = r.Cells {
			sum, want := state.UsageCells{}.AppendSum(previous, r.Cells), previous.Total()
			want.Add(r.Cells.Total())
			if out.Add(r.Name, sum); sum.Total() != want || !bytes.Equal(out.Last, r.Name) {
				t.Fatalf("row %q became %q with %v, want %v", r.Name, out.Last, sum.Total(), want)
			}
		}
		if !state.ValidUsage(out.Rows) {
			t.Fatalf("wrote invalid rows: %q", out.Rows)
		}
	})
}

// Valid rows of uses stay valid if they are added up and written again.
func FuzzKeyUseRows(f *testing.F) {
	var w state.UsageWriter
	w.Add([]byte("key_1"), state.UsageCells{}.AppendTally(state.UseTally{Count: 1<<53 - 1, LastAt: 5, Address: netip.IPv6Loopback()}))
	w.Add([]byte("key_2"), state.UsageCells{}.AppendTally(state.UseTally{Count: 1, LastAt: math.MaxInt64}))
	if !state.ValidKeyUses(w.Rows) {
		f.Fatal("the seed is not valid")
	}
	f.Add(w.Rows)
	f.Fuzz(func(t *testing.T, rows []byte) {
		if !state.ValidKeyUses(rows) {
			return
		}
		var out state.UsageWriter
		var sum state.UseTally
		for r := (state.UsageReader{Rest: rows}); r.Next(); {
			sum.Add(r.Cells.Tally(), 1000)
			cells := state.UsageCells{}.AppendTally(sum)
			if out.Add(r.Name, cells); cells.Tally() != sum || sum.LastAt > 1000 {
				t.Fatalf("%+v became %+v", sum, cells.Tally())
			}
		}
		if !state.ValidKeyUses(out.Rows) {
			t.Fatalf("wrote invalid rows: %q", out.Rows)
		}
	})
}
