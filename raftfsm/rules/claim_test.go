package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestClaim_BelongsToOneNode(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	stored := func(status int, body string, at int64) state.Idempotency {
		return state.Idempotency{Scope: fsmtest.Hash("key"), Fingerprint: fsmtest.Hash("body"), Status: status, SealedBody: []byte(body), CreatedAt: at}
	}
	claim := func(c state.Idempotency, wantReplay string) {
		t.Helper()
		got := ""
		if replay := f.Must(state.ClaimRequest{Claim: c}).Replay; replay != nil {
			got = string(replay.SealedBody)
		}
		if got != wantReplay {
			t.Errorf("the claim %s found %q, want %q", c.SealedBody, got, wantReplay)
		}
	}
	first, second := stored(0, "first", 10), stored(0, "second", 20)
	claim(first, "")
	f.Refused(state.CodeNotFound, state.EndClaim{Answer: second})
	claim(second, "first")
	f.Must(state.EndClaim{Answer: first})
	claim(second, "")
	f.Must(state.EndClaim{Answer: stored(200, "answer", 20)})
	f.Refused(state.CodeNotFound, state.EndClaim{Answer: second})
	f.Must(state.Prune{IdempotencyBefore: 15})
	claim(first, "answer")
	f.Must(state.Prune{IdempotencyBefore: 25})
	claim(first, "")
}
