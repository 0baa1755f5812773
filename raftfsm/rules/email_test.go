package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// registerToVerify registers a user who must verify the address, and returns the command that does so in the first session.
func registerToVerify(f *fsmtest.Fixture, name string) state.VerifyEmail {
	c := fsmtest.Registration(name, f.Now)
	c.User.MustVerify = true
	f.Must(c)
	return state.VerifyEmail{UserID: c.User.ID, OldEmail: c.User.Email, NewEmail: c.User.Email, SessionID: c.Session.ID, PasswordHash: c.User.PasswordHash}
}

func wantEmail(t *testing.T, f *fsmtest.Fixture, id, email string, verified, mustVerify bool) {
	t.Helper()
	u := fsmtest.Get[*state.User](t)(f.View.User(id))
	if u.Email != email || u.EmailVerified != verified || u.MustVerify != mustVerify {
		t.Errorf("%s has %q, verified = %t, must verify = %t; want %q, %t, %t", id, u.Email, u.EmailVerified, u.MustVerify, email, verified, mustVerify)
	}
}

// The account may change between a node's check of a code and its command.
func TestVerifyEmail_ChecksTheProofAgain(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level10})
	verify := registerToVerify(f, "ada")
	registerToVerify(f, "eve")
	for code, changes := range map[string][]func(*state.VerifyEmail){
		state.CodeInvalid:      {func(c *state.VerifyEmail) { c.NewEmail = "" }},
		state.CodeNotFound:     {func(c *state.VerifyEmail) { c.UserID = "usr_unknown" }},
		state.CodeSessionEnded: {func(c *state.VerifyEmail) { c.SessionID = "ses_eve" }},
		state.CodeConflict: {
			func(c *state.VerifyEmail) { c.OldEmail = "previous@example.com" },
			func(c *state.VerifyEmail) { c.PasswordHash = "a previous hash" },
		},
	} {
		for _, change := range changes {
			stale := verify
			change(&stale)
			f.Refused(code, stale)
		}
	}
	f.Raises(true, func() { f.Must(verify) })
	wantEmail(t, f, "usr_ada", verify.NewEmail, true, false)

	f.Must(state.SetEmail{UserID: "usr_ada", OldEmail: verify.NewEmail, NewEmail: "new@example.com"})
	wantEmail(t, f, "usr_ada", "new@example.com", false, false)
	reset := state.SetPassword{UserID: "usr_ada", OldHash: verify.PasswordHash, NewHash: "next", MailedTo: verify.NewEmail}
	f.Refused(state.CodeConflict, reset)
	reset.MailedTo = "new@example.com"
	f.Must(reset)
	wantEmail(t, f, "usr_ada", "new@example.com", true, false)
}

func TestVerifyEmail_TakesOnlyFromAUserWhoMustVerify(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level10})
	change, squatter, older := registerToVerify(f, "ada"), registerToVerify(f, "eve"), fsmtest.Registration("bob", f.Now)
	f.Must(older)
	change.NewEmail, change.TakeFrom = older.User.Email, "usr_bob"
	f.Refused(state.CodeEmailTaken, change)
	change.NewEmail = squatter.OldEmail
	f.Refused(state.CodeEmailTaken, change)
	change.TakeFrom = "usr_eve"
	f.Must(change)
	wantEmail(t, f, "usr_ada", squatter.OldEmail, true, false)
	wantEmail(t, f, "usr_eve", "", false, true)
	f.Refused(state.CodeConflict, squatter)

	byProvider := fsmtest.RegisterBy(fsmtest.Identity("google", "1", "cyra", f.Now), "cyra", f.Now)
	byProvider.User.Email, byProvider.TakeEmailFrom = squatter.OldEmail, "usr_ada"
	f.Refused(state.CodeEmailTaken, byProvider)
}

// A node replays the log of the previous release, and must reach the same state.
func TestVerifyEmail_RulesOfLevel11(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level10})
	twice, change, disabled := registerToVerify(f, "ada"), registerToVerify(f, "bob"), registerToVerify(f, "eve")
	f.Must(state.SetUserDisabled{UserID: disabled.UserID, Disabled: true})
	change.NewEmail, change.TakeFrom = disabled.OldEmail, disabled.UserID
	f.Must(twice)
	f.Must(twice)
	f.Refused(state.CodeEmailTaken, change)

	f.Must(state.RaiseLevel{Level: state.Level11})
	f.Refused(state.CodeConflict, twice)
	f.Must(change)
	wantEmail(t, f, disabled.UserID, "", false, true)
}
