package state

// ClaimRequest reserves an Idempotency-Key for a request whose effect is outside the log. Claim has the Status 0. If the key is
// taken, Result.Replay is the earlier claim or its answer. Refused with CodeIdempotencyMismatch.
type ClaimRequest struct {
	Claim Idempotency `cbor:"1,keyasint"`
}

// EndClaim replaces a claim by the request's answer. If Answer is the claim itself, it frees the key. Refused with CodeNotFound.
//
// If the claim names a hold, Answer must name it too. An answer is then stored only while the hold is open, and freeing the key
// releases the hold. Freeing is refused with CodeConflict if the hold has an answer, because a client may have it.
type EndClaim struct {
	Answer Idempotency `cbor:"1,keyasint"`
}

func (ClaimRequest) CommandType() uint16 { return TypeClaimRequest }
func (EndClaim) CommandType() uint16     { return TypeEndClaim }
