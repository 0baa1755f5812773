package rules

import (
	"bytes"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file has the rules for the Idempotency-Key of a request whose effect is outside the log.

// claimRequest stores a claim, unless its key is taken. The claim is pruned like an answer.
func claimRequest(b *batch.Batch, c state.ClaimRequest) state.Result {
	result, taken := batch.Replayed(b, &c.Claim)
	if !taken {
		batch.RememberAnswer(b, &c.Claim)
	}
	return result
}

// endClaim stores the answer in place of its claim, or deletes the claim. A node that does not know whether it got the claim may delete it
// all the same: the nonce in SealedBody keeps it from deleting that of another node.
func endClaim(b *batch.Batch, c state.EndClaim) state.Result {
	scope, frees := string(c.Answer.Scope), c.Answer.Status == 0
	claim := batch.Load[state.Idempotency](b, record.Idempotency.Key(scope))
	if claim == nil || claim.Status != 0 || frees && !bytes.Equal(claim.SealedBody, c.Answer.SealedBody) {
		return batch.Refuse(state.CodeNotFound)
	}
	b.Delete(record.Idempotency.Key(scope))
	b.Delete(record.IdempotencyAge.Timed(claim.CreatedAt, scope))
	if !frees {
		batch.RememberAnswer(b, &c.Answer)
	}
	return state.Result{}
}
