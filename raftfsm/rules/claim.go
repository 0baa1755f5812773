package rules

import (
	"bytes"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/state"
)

// This file has the rules for the Idempotency-Key of a request whose effect is outside the log. Such requests are ordinary
// traffic, which must not fill the tenant's room. So their records name no organization, and have a budget of their own.

// claimBytes is about what a claim takes, or an answer without its body.
const claimBytes = 256

// claimRequest stores a claim, unless its key is taken. The claim is pruned like an answer.
func claimRequest(b *batch.Batch, c state.ClaimRequest) state.Result {
	if result, taken := batch.Replayed(b, &c.Claim); taken {
		return result
	}
	if !storeClaim(b, c.Claim) {
		return batch.Refuse(state.CodeStorageLimit)
	}
	return state.Result{}
}

// storeClaim stores the claim of a free key. It reports whether the budget for claims has allowed that.
func storeClaim(b *batch.Batch, claim state.Idempotency) bool {
	if !storage.MayClaim(b, claim.OrganizationID) {
		return false
	}
	storage.SpendOnClaim(b, claim.OrganizationID, claimBytes)
	claim.OrganizationID = ""
	batch.RememberAnswer(b, &claim)
	return true
}

// endClaim stores the answer in place of its claim, or deletes the claim. A node that does not know whether it got the claim may delete it
// all the same: the nonce in SealedBody keeps it from deleting that of another node.
func endClaim(b *batch.Batch, c state.EndClaim) state.Result {
	scope, frees := string(c.Answer.Scope), c.Answer.Status == 0
	claim := batch.Load[state.Idempotency](b, record.Idempotency.Key(scope))
	if claim == nil || !bytes.Equal(claim.Hold, c.Answer.Hold) {
		return batch.Refuse(state.CodeNotFound)
	}
	namesHold := len(claim.Hold) == len(quota.HoldID{})
	switch {
	case namesHold && frees && claim.Status != 0:
		return batch.Refuse(state.CodeConflict)
	case claim.Status != 0, frees && !bytes.Equal(claim.SealedBody, c.Answer.SealedBody):
		return batch.Refuse(state.CodeNotFound)
	case !namesHold:
	case frees: // in the same command, so that a retry finds the units free, and no crash leaves a hold that charges on expiry
		releaseHold(b, quota.HoldID(claim.Hold))
	case openHoldOf(b, quota.HoldID(claim.Hold)) == "":
		return batch.Refuse(state.CodeNotFound) // the work for an ended hold would go unbilled
	}
	b.Delete(record.Idempotency.Key(scope))
	b.Delete(record.IdempotencyAge.Timed(claim.CreatedAt, scope))
	if frees {
		storage.SpendOnClaim(b, c.Answer.OrganizationID, -claimBytes)
	} else {
		storage.SpendOnClaim(b, c.Answer.OrganizationID, int64(len(c.Answer.SealedBody)))
		c.Answer.OrganizationID = ""
		batch.RememberAnswer(b, &c.Answer)
	}
	return state.Result{}
}
