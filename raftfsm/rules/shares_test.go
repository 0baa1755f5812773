package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/shares"
	"sluice/raftfsm/state"
)

func TestLosses_AreReportedAndRestored(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	loss := state.Loss{Node: "a", Recorded: 5, Short: 5, Marks: []state.LossMark{{Millis: 5}}}
	for _, bad := range []state.Loss{{}, {Node: "b", Marks: make([]state.LossMark, shares.MaxMarks+1)}} {
		f.Refused(state.CodeInvalid, state.ReportLosses{Losses: []state.Loss{loss, bad}})
	}
	reported := f.Must(state.ReportLosses{Losses: []state.Loss{loss}}).Index
	if l := f.FSM.Limiter(); len(l.Losses) != 1 || l.Losses[0].Recorded != 5 || l.Losses[0].Index != reported {
		t.Fatalf("after the report: %+v", l)
	}

	restore := state.RestoreShares{Seen: reported - 1, Refill: true, Audit: []state.AuditEvent{fsmtest.Event("e", "", "limit.restored", 1)}}
	f.Refused(state.CodeConflict, restore)
	restore.Seen = reported
	restored := f.Must(restore).Index
	f.Must(state.Horizon{Until: 1000})
	if l := f.FSM.Limiter(); l.Refill != restored || l.Losses[0].Recorded != 0 || !l.Losses[0].Marks[0].Restored {
		t.Errorf("after the restore: %+v", l)
	}
	if events, _ := f.Audit(state.AuditFilter{}, "", 10); len(events) != 1 {
		t.Errorf("the audit log has %+v", events)
	}
}
