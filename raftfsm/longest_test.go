package raftfsm_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// What the rules make of the largest commands has to be readable, here and from a snapshot: a record that is not ends every node.
func TestRecords_TheLongestAreRead(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: state.Level})
	long := func(name string, size int) string { return name + strings.Repeat("x", size-len(name)) }

	// A rule adds a detail to a list that is as long as a command may have it.
	f.Register("ann")
	replaced := fsmtest.Event("replaced", "", "session.ended", f.Now)
	replaced.Detail = make([]state.Pair, 4096)
	f.Must(state.StartSession{
		ByPassword: &state.CreateSession{Session: fsmtest.Session("ses_2", "usr_ann", f.Now), MaxSessions: 1}, Replaced: []state.AuditEvent{replaced},
	})

	// The longest keys: of names, identities and lists of an organization.
	user := fsmtest.Registration("ben", f.Now)
	user.User.Username, user.User.Email = long("ben", 512), long("ben@", 512)
	user.User.PasswordHash, user.Audit = "", nil
	f.Must(state.RegisterIdentity{
		User: user.User, Organization: user.Organization, Session: user.Session,
		Identity: state.Identity{Provider: long("p", 64), Subject: long("s", 255), UserID: "usr_ben", Email: long("e", 512)},
	})

	// As many leaves as there can be, and rosters that name all of them.
	leaver := func(i int) string { return long(fmt.Sprint("nod_", i, "_"), 64) }
	limiter := state.LimiterState{Horizon: 1}
	for i := range 1023 {
		if i%128 == 0 {
			limiter.Rosters = append(limiter.Rosters, state.Roster{Index: f.Index, From: int64(i)})
		}
		newest := &limiter.Rosters[len(limiter.Rosters)-1]
		newest.Nodes = append(newest.Nodes, leaver(i))
		limiter.Leaves = append(limiter.Leaves, state.LeaveInfo{Index: f.Index, Leaver: leaver(i), Heir: "heir", List: fsmtest.Hash("list")})
	}
	raftfsm.StoreLimiter(t, f.FSM, limiter, f.Index)
	f.Must(state.Leave{Leaver: leaver(1023), Heir: "heir", List: fsmtest.Hash("list"), Applied: f.Index})
	f.Refused(state.CodeConflict, state.Leave{Leaver: "one more", Heir: "heir", List: fsmtest.Hash("list"), Applied: f.Index})

	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	if got := other.FSM.Limiter(); len(got.Leaves) != 1024 || len(got.Rosters) != 8 {
		t.Errorf("%d leaves and %d rosters", len(got.Leaves), len(got.Rosters))
	}
	if events, _ := other.Audit(state.AuditFilter{Event: "session.ended"}, "", 1); len(events) != 1 || len(events[0].Detail) != 4097 {
		t.Errorf("%d events", len(events))
	}
	if err := f.Fatal(); err != nil {
		t.Error(err)
	}
}
