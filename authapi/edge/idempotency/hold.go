package idempotency

import (
	"bytes"
	"cmp"
	"errors"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web/header"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Hold is a request that opens one hold. Each function must either write a response in JSON, or return an error and have no effect.
type Hold struct {
	// Open decides the request. The command that opens the hold must have the claim, which may be nil.
	Open func(claim *state.Idempotency) error
	// Show responds with a hold that an earlier attempt of the request has opened. It must spend nothing.
	Show func(id quota.HoldID, expiresAt int64) error
}

// DoHold is Do for a hold, whose command stores the claim if it succeeds. So a refused request writes nothing for its key. If the
// node fails before it has stored the response, a retry gets the hold and stores its own response.
func (s *Store) DoHold(c *edge.Call, log *replica.Client, body []byte, hold Hold) error {
	if len(c.Header.Values(header.IdempotencyKey)) == 0 {
		return s.Do(c, log, body, func() error { return hold.Open(nil) })
	}
	once, err := s.begin(c, func() ([]byte, error) { return body, nil })
	if err != nil {
		return err
	}
	defer once.End()
	claim, err := once.Record(0, nil)
	if err != nil {
		return err
	}
	call := holdCall{Once: &once, Hold: hold, log: log}
	var failure error
	switch stored, err := s.state.Answer(claim.Scope); {
	case err != nil:
		return err
	case stored == nil:
		failure = hold.Open(claim)
	case stored.Status == 0:
		failure = errIdempotencyInFlight
	default:
		return once.repeat(stored)
	}
	if failure == nil {
		once.storeResponse(log, claim)
		return nil
	}
	return call.afterFailure(claim, failure)
}

// holdCall is one call of DoHold.
type holdCall struct {
	*Once
	Hold
	log *replica.Client
}

// afterFailure returns failure, unless the request turns out to be a repetition. This node may not have known that, because another node
// has only just served the first request.
func (h *holdCall) afterFailure(claim *state.Idempotency, failure error) error {
	willBeRetried := errors.Is(failure, state.ErrUnavailable) || errors.Is(failure, state.ErrUnknown)
	if !willBeRetried {
		if err := h.log.CatchUpQuietly(); err != nil {
			return err
		}
	}
	switch stored, err := h.store.state.Answer(claim.Scope); {
	case err != nil:
		return err
	case stored == nil:
	case bytes.Equal(stored.SealedBody, claim.SealedBody):
		claim.Hold = stored.Hold // the call may have tried several holds
		endClaim(h.log, claim)
	case stored.Status == 0 && len(stored.Hold) == len(quota.HoldID{}) && bytes.Equal(stored.Fingerprint, h.fingerprint):
		return h.complete(stored)
	default:
		return h.repeat(stored)
	}
	return failure
}

// complete responds with the hold that another call's claim names. It responds only once the log has stored the response, because
// until then the other call's node may release the hold.
func (h *holdCall) complete(claim *state.Idempotency) error {
	id := quota.HoldID(claim.Hold)
	hold, err := quota.Read[quota.Hold](h.store.state, quota.HoldKey(id))
	if err != nil {
		return err
	}
	if hold.End != quota.Done || hold.ExpiresAt <= h.call.Now.UnixMilli() {
		return errAbandoned
	}
	if err := h.Show(id, hold.ExpiresAt); err != nil {
		return err
	}
	response, err := h.recordWritten(claim)
	if err != nil {
		return err
	}
	ctx, cancel := h.call.Context()
	defer cancel()
	_, err = h.log.Propose(ctx, state.EndClaim{Answer: *response})
	if err == nil {
		h.markReplayed()
	}
	if !replica.RefusedWith(err, state.CodeNotFound) {
		return err
	}
	// Another call has ended the claim first, or the hold has just ended.
	stored, err := h.store.state.Answer(claim.Scope)
	if stored == nil {
		return cmp.Or[error](err, errIdempotencyInFlight) // the next retry opens another hold
	}
	return h.repeat(stored)
}
