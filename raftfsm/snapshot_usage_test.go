package raftfsm_test

import (
	"testing"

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
