package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// The account may change between a node's check and its command.
func TestClaimAccount_ChecksTheProofAgain(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level7})
	created := fsmtest.Registration("ada", f.Now)
	created.User.PasswordHash = ""
	created.User.Unclaimed = state.UnclaimedCreated
	f.Must(created)
	claim := func(provider, email string) state.ClaimAccount {
		return state.ClaimAccount{Identity: state.Identity{Provider: provider, Subject: "1", UserID: "usr_ada", Email: email}, ByEmail: true}
	}
	correction := state.SetEmail{UserID: "usr_ada", OldEmail: created.User.Email, NewEmail: "new@example.com"}
	f.Raises(true, func() { f.Must(correction) })
	f.Refused(state.CodeConflict, correction)
	f.Refused(state.CodeNotFound, claim("google", correction.OldEmail))
	f.Must(claim("google", correction.NewEmail))

	second := claim("github", correction.NewEmail)
	f.Refused(state.CodeNotFound, second)
	f.Refused(state.CodeNotFound, state.ClaimAccount{Identity: second.Identity})
	f.Refused(state.CodeNotFound, state.ClaimAccount{Identity: second.Identity, OldHash: state.OneTimePrefix + "replaced"})
	f.Refused(state.CodeNotFound, state.SetEmail{UserID: "usr_ada", OldEmail: correction.NewEmail, NewEmail: "x@example.com", Identity: &second.Identity})
}
