package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// A node checks a request before it proposes the command. The rules refuse what another node has made outdated in between.
func TestSecondFactor_RefusesOutdatedCommands(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 6})
	f.Register("ada")
	set := state.SetSecondFactor{UserID: "usr_ada", SessionID: "ses_gone", SealedSeed: []byte("seed"), Step: 7, RecoveryHashes: "a b", At: f.Now}
	f.Refused(state.CodeSessionEnded, set)
	set.SessionID = "ses_ada"
	f.Must(set)
	f.Refused(state.CodeConflict, set)

	start := state.StartSession{ByPassword: &state.CreateSession{Session: fsmtest.Session("ses_2", "usr_ada", f.Now)}}
	f.Refused(state.CodeNotFound, start)
	start.FactorAt = set.At
	f.Must(start)

	for _, use := range []state.UseCode{{UserID: "usr_ada", Step: 8}, {UserID: "usr_ada", RecoveryHash: "b"}} {
		f.Refused(state.CodeNotFound, use)
		use.FactorAt = set.At
		f.Must(use)
		f.Refused(state.CodeAlreadyUsed, use)
	}
}
