package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// From level 3 on a user name stays taken when its account has ended; the address is free.
func TestDeleteUser_NameStaysTaken(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 3})
	f.Register("ada")
	f.Must(state.DeleteUser{UserID: "usr_ada", PasswordHash: "hash of ada", At: f.Now})
	again := fsmtest.Registration("ada", f.Now)
	again.User.ID, again.Organization.ID, again.User.PersonalOrg = "usr_ada2", "org_ada2", "org_ada2"
	again.Session.ID, again.Session.UserID = "ses_ada2", "usr_ada2"
	person := state.RegisterIdentity{User: again.User, Organization: again.Organization, Identity: state.Identity{Provider: "google", Subject: "1", UserID: "usr_ada2"}}
	person.User.PasswordHash = ""
	row := state.ImportRow{User: &again.User, Organization: &state.Organization{ID: "org_ada2", Personal: true}}
	refused := func(f *fsmtest.Fixture) {
		t.Helper()
		f.Refused(state.CodeUsernameTaken, again)
		f.Refused(state.CodeUsernameTaken, person)
		if rows := f.Must(state.ImportAccounts{Rows: []state.ImportRow{row}}).Rows; rows != string([]byte{state.RowUsernameTaken}) {
			t.Errorf("imported: %q", rows)
		}
	}
	refused(f)
	if !fsmtest.Get[bool](t)(f.View.WasUsername("ada")) || fsmtest.Get[bool](t)(f.View.WasUsername("bob")) {
		t.Error("the view does not know which name is taken for good")
	}
	snapshot := fsmtest.TakeSnapshot(t, f.FSM)
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
		t.Fatal(err)
	}
	other.Index, other.Now, other.Seq = f.Index, f.Now, f.Seq
	refused(other)
	again.User.Username = "ada2"
	f.Must(again) // with the address of before
}
