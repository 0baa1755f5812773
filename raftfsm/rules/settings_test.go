package rules_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// A version follows the one before or is refused, its audit event goes with it, and the oldest go.
func TestPutSettings(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	if got := f.FSM.Settings(); len(got) != 0 {
		t.Fatalf("before any: %+v", got)
	}
	first := fsmtest.Settings(1, "[limits.user]\nlimit = 5\n")
	first.Audit = []state.AuditEvent{fsmtest.Event("applied", "", "policy.applied", f.Now)}
	f.Raises(false, func() { f.Must(first) })
	if got := f.FSM.Settings(); fmt.Sprint(got) != fmt.Sprint([]state.Settings{first.Settings}) || calls != 1 {
		t.Fatalf("got %+v after %d calls", got, calls)
	}
	lost := fsmtest.Settings(1, "")
	lost.Audit = []state.AuditEvent{fsmtest.Event("lost", "", "policy.applied", f.Now)}
	f.Refused(state.CodeConflict, lost)
	f.Refused(state.CodeConflict, fsmtest.Settings(3, ""))
	f.Refused(state.CodeInvalid, fsmtest.Settings(0, ""))
	f.Refused(state.CodeInvalid, fsmtest.Settings(2, strings.Repeat("#", state.MaxSettingsText+1)))
	own := fsmtest.Settings(2, "")
	own.Settings.Restores = 2
	f.Refused(state.CodeInvalid, own)
	if events, _ := f.Audit(state.AuditFilter{Event: "policy.*"}, "", 10); len(events) != 1 || events[0].ID != first.Audit[0].ID {
		t.Errorf("audit: %+v", events)
	}
	if calls != 1 || len(f.FSM.Settings()) != 1 {
		t.Errorf("a refusal changed something: %d calls, %d versions", calls, len(f.FSM.Settings()))
	}
	for version := uint64(2); version <= 25; version++ {
		f.Must(fsmtest.Settings(version, strings.Repeat("#", state.MaxSettingsText)))
	}
	got := f.FSM.Settings()
	if len(got) != 20 || got[0].Version != 6 || got[19].Version != 25 {
		t.Errorf("%d versions are kept, from %d on", len(got), got[0].Version)
	}
}
