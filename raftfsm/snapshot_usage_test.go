package raftfsm_test

import (
	"net/netip"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// What the first golden snapshot has no record of: keys' usage.
func TestSnapshot_GoldenBytesOfKeyUsage(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	f.Register("ada")
	f.CreateKey("key_1", "ada", "*")
	f.Must(state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: "key_1", At: f.Now, IP: "2001:db8::1", Count: 7}}})
	want := golden(t, f, "v1-key-usage.snap")
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(want)); err != nil {
		t.Fatalf("restore golden snapshot: %v", err)
	}
	if fsmtest.Digest(t, other.FSM) != fsmtest.Digest(t, f.FSM) {
		t.Error("the golden snapshot restores to another state")
	}
	if usage := fsmtest.Get[[]state.KeyUsage](t)(other.View.KeyUsage("key_1")); usage[0].Count != 7 || usage[0].LastIP != "2001:db8::1" {
		t.Errorf("usage after the restore: %+v", usage)
	}
}

// The pages of uses and their marks are in snapshots, and a restore into another cluster keeps them.
func TestSnapshot_GoldenBytesOfKeyUsePages(t *testing.T) {
	t.Parallel()
	f, other := fsmtest.Fresh(t), fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_golden"))
	var rows state.UsageWriter
	rows.Add([]byte("key_1"), state.UsageCells{}.AppendTally(state.UseTally{Count: 7, LastAt: 500, Address: netip.MustParseAddr("192.0.2.1")}))
	uses := state.AddKeyUses{Run: "a", Batch: 1, Rows: rows.Rows}
	f.Must(uses)
	other.Must(fsmtest.InitCluster("cluster_other"))
	if err := other.FSM.Restore(fsmtest.Reader(replaced(t, other, golden(t, f, "v1-key-use-pages.snap"), raftfsm.Replacement{}))); err != nil {
		t.Fatal(err)
	}
	other.Must(uses)
	if got := fsmtest.Get[[]state.KeyUsage](t)(other.View.KeyUsage("key_1"))[0]; got != (state.KeyUsage{Count: 7, LastAt: 500, LastIP: "192.0.2.1"}) {
		t.Errorf("usage after the restore: %+v", got)
	}
}

func TestWriteReplaced_KeepsUsageThatContinuesTheBackups(t *testing.T) {
	t.Parallel()
	f, other := fsmtest.Fresh(t), fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("cluster_own"))
	f.Must(state.RaiseLevel{Level: state.UsageLabelsLevel})
	other.Must(fsmtest.InitCluster("cluster_other"))
	var rows state.UsageWriter
	rows.Add([]byte("key_1"), state.UsageCells{}.AppendTally(state.UseTally{Count: 7, LastAt: 500}))
	f.Must(state.AddKeyUses{Run: "a", Batch: 1, Rows: rows.Rows})
	own := fsmtest.TakeSnapshot(t, f.FSM)
	f.Must(state.AddKeyUses{Run: "a", Batch: 2, Rows: rows.Rows})
	for i, step := range []struct {
		backup []byte
		want   int
	}{{own, 14}, {fsmtest.TakeSnapshot(t, other.FSM), 0}, {own, 7}} {
		how := raftfsm.Replacement{TakenAt: f.Now, RestoredAt: f.Now + 1000}
		if err := f.FSM.Restore(fsmtest.Reader(replaced(t, f, step.backup, how))); err != nil {
			t.Fatal(err)
		}
		if got := fsmtest.Get[[]state.KeyUsage](t)(f.View.KeyUsage("key_1"))[0].Count; int(got) != step.want {
			t.Errorf("restore %d leaves %d uses, want %d", i, got, step.want)
		}
	}
}
