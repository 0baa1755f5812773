package usage_test

import (
	"fmt"
	"math"
	"net/netip"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestAddUsage_OnceAndBounded(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	for from := 0; from < 2000; from += 200 { // each repeats 50 rows
		f.Must(state.AddUsage{Run: "a", Batch: 2, Rows: fsmtest.UsageRows(9, 5, max(from-50, 0), from+200, 1)})
	}
	f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: fsmtest.UsageRows(9, 5, 3000, 3010, 1)}) // a late copy of an earlier batch
	f.WantUsage(9, "map[5:2000]")

	scattered := state.AddUsage{Run: "b", Batch: 1, Rows: fsmtest.UsageRows(9, 4, 0, 2000, 40)}
	if first, second := f.Must(scattered).Count, f.Must(scattered).Count; first != 32 || second != 50 {
		t.Errorf("50 rows on 50 pages were done up to %d and %d, want 32 and 50", first, second)
	}
	good := fsmtest.UsageRows(9, 1, 0, 2, 1)
	for _, rows := range [][]byte{good[:len(good)-1], append(fsmtest.UsageRows(9, 1, 5, 6, 1), good...), fsmtest.UsageRows(9, 25, 0, 1, 1), {0, 1, 'x', 1, 0}} {
		f.Refused(state.CodeInvalid, state.AddUsage{Run: "c", Rows: rows})
	}
	f.WantUsage(9, "map[4:50 5:2000]")

	for f.Must(state.PruneUsage{DropBefore: 9, FoldBefore: 10}).Count > 0 {
	}
	f.WantUsage(9, "map[24:2050]")
	for f.Must(state.PruneUsage{DropBefore: 10}).Count > 0 {
	}
	f.Must(scattered) // its mark is gone
	f.WantUsage(9, "map[]")
	if extent := fsmtest.Get[state.UsageExtent](t)(f.View.UsageExtent()); extent.Bytes != 0 || extent.DaysFrom != 10 {
		t.Errorf("after all is dropped: %+v", extent)
	}
}

// keyUses returns rows with two uses for every step-th key in [from, to).
func keyUses(at int64, address string, from, to, step int) []byte {
	var w state.UsageWriter
	for i := from; i < to; i += step {
		w.Add(fmt.Appendf(nil, "key_%05d", i), state.UsageCells{}.AppendTally(state.UseTally{Count: 2, LastAt: at, Address: netip.MustParseAddr(address)}))
	}
	return w.Rows
}

func TestAddKeyUses_OnceAndBounded(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.CreateKey("key_00000", "ada", "*")
	f.Must(state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: "key_00000", At: 100, IP: "192.0.2.1", Count: 5}}})
	want := func(id string, count, at int64, address string, unsent ...state.AddKeyUses) {
		t.Helper()
		got, _, err := f.View.KeyUsageWith(unsent, 0, []string{"key_19999", id})
		if err != nil || got[1].Count != count || got[1].LastAt != at || got[1].LastIP != address {
			t.Errorf("%s: %+v, %v; want %d, %d, %q", id, got, err, count, at, address)
		}
	}
	for from := 0; from < 20_000; from += 2000 { // each repeats 50 rows
		f.Must(state.AddKeyUses{Run: "a", Batch: 2, Rows: keyUses(200, "192.0.2.2", max(from-50, 0), from+2000, 1)})
	}
	f.Must(state.AddKeyUses{Run: "a", Batch: 1, Rows: keyUses(900, "192.0.2.9", 0, 10, 1)}) // a late copy of an earlier batch
	want("key_00000", 7, 200, "192.0.2.2")
	want("key_01999", 2, 200, "192.0.2.2")
	want("key_01999x", 0, 0, "")
	if key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_00000")); key.LastUsedAt != 200 {
		t.Errorf("the key was last used at %d, want 200", key.LastUsedAt)
	}
	lean := f.View.WithoutLastUse()
	key, listed := fsmtest.Get[*state.APIKey](t)(lean.Key("key_00000")), fsmtest.Get[[]state.APIKey](t)(lean.Keys("org_ada", "", 1))
	if usage := fsmtest.Get[[]state.KeyUsage](t)(lean.KeyUsage(key.ID))[0]; key.LastUsedAt != 0 || listed[0].LastUsedAt != 0 || usage.LastAt != 200 {
		t.Errorf("without the last use: %d, %d, %+v; want it only in the usage", key.LastUsedAt, listed[0].LastUsedAt, usage)
	}

	scattered := state.AddKeyUses{Run: "b", Batch: 1, Rows: keyUses(300, "2001:db8::3", 0, 20_000, 250)}
	for _, done := range []int{64, 80, 80} {
		if got := f.Must(scattered).Count; got != done {
			t.Errorf("80 rows on 80 pages were done up to %d, want %d", got, done)
		}
		want("key_00250", 4, 300, "2001:db8::3", scattered)
		want("key_19750", 4, 300, "2001:db8::3", scattered)
	}
	f.Must(state.AddKeyUses{Run: "c", Batch: 1, Rows: keyUses(250, "192.0.2.4", 0, 1, 1)})
	want("key_00000", 11, 300, "2001:db8::3")

	good := keyUses(1, "192.0.2.1", 0, 2, 1)
	for _, rows := range [][]byte{good[:len(good)-1], append(keyUses(1, "192.0.2.1", 5, 6, 1), good...), {0, 0, 2, 1, 1}, {0, 1, 0xff, 2, 1, 1}, {0, 1, 'k', 2, 0, 1}, {0, 1, 'k', 3, 1, 1, 1}} {
		f.Refused(state.CodeInvalid, state.AddKeyUses{Run: "d", Rows: rows})
	}

	f.Must(state.AddUsage{Run: "a", Batch: 2, Rows: fsmtest.UsageRows(math.MaxUint16-1, 5, 0, 1, 1)})
	for f.Must(state.PruneUsage{DropBefore: math.MaxUint16}).Count > 0 {
	}
	want("key_00000", 11, 300, "2001:db8::3")
}

func TestAddUsage_ManyOrganizations(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	rows := func(from int) []byte {
		var w state.UsageWriter
		for i := from; i < 300; i++ {
			w.Add(fmt.Appendf(state.UsageDay(9), "org_%03d\x00\x00key_1", i), state.UsageCells{}.Append(5, state.UsageCounts{1}))
		}
		return w.Rows
	}
	if got := f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: rows(0), MaxRows: 100}).Count; got != 256 {
		t.Errorf("one entry took %d organizations, want 256", got)
	}
	f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: rows(200), MaxRows: 100})
	f.WantUsage(9, "map[5:300]")
	for f.Must(state.PruneUsage{DropBefore: 10}).Count > 0 {
	}
	if extent := fsmtest.Get[state.UsageExtent](t)(f.View.UsageExtent()); extent.Bytes != 0 {
		t.Errorf("after all is dropped: %+v", extent)
	}
}
