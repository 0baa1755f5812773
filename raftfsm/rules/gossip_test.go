package rules_test

import (
	"fmt"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// A keyring follows the one before or is refused, and its audit event goes with it.
func TestPutGossipKeyring(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	if got := f.FSM.GossipKeyring(); got.Version != 0 || len(got.Keys) != 0 {
		t.Fatalf("before any: %+v", got)
	}
	first := fsmtest.GossipKeyring(1, "a", "a", "b")
	first.Audit = []state.AuditEvent{fsmtest.Event("installed", "", "gossip_key.installed", f.Now)}
	f.Raises(false, func() { f.Must(first) })
	want := fmt.Sprint(first.Keyring)
	if got := fmt.Sprint(f.FSM.GossipKeyring()); got != want || calls != 1 {
		t.Fatalf("got %s after %d calls, want %s", got, calls, want)
	}
	lost := fsmtest.GossipKeyring(1, "a", "a")
	lost.Audit = []state.AuditEvent{fsmtest.Event("lost", "", "gossip_key.removed", f.Now)}
	f.Refused(state.CodeConflict, lost)
	f.Refused(state.CodeConflict, fsmtest.GossipKeyring(3, "a", "a"))
	many := make([]string, state.MaxGossipKeys+1)
	for i := range many {
		many[i] = fmt.Sprint("key", i)
	}
	unsealed, long := fsmtest.GossipKeyring(2, "a", "a"), fsmtest.GossipKeyring(2, "a", "a")
	unsealed.Keyring.Keys[0].Sealed = nil
	long.Keyring.Keys[0].Sealed = make([]byte, 257)
	for _, wrong := range []state.PutGossipKeyring{
		fsmtest.GossipKeyring(0, "a", "a"), fsmtest.GossipKeyring(2, ""), fsmtest.GossipKeyring(2, "c", "a", "b"), fsmtest.GossipKeyring(2, "a", "a", "a"),
		fsmtest.GossipKeyring(2, "", ""), fsmtest.GossipKeyring(2, "key0", many...), unsealed, long,
	} {
		f.Refused(state.CodeInvalid, wrong)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "gossip_key.*"}, "", 10); len(events) != 1 || events[0].ID != first.Audit[0].ID {
		t.Errorf("audit: %+v", events)
	}
	if got := fmt.Sprint(f.FSM.GossipKeyring()); got != want || calls != 1 {
		t.Errorf("a refusal changed something: %s after %d calls", got, calls)
	}
	f.Must(fsmtest.GossipKeyring(2, "b", "b"))
	if got := f.FSM.GossipKeyring(); got.Version != 2 || got.Primary != "b" || len(got.Keys) != 1 {
		t.Errorf("the second: %+v", got)
	}
}
