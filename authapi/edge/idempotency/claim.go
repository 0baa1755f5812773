package idempotency

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

const (
	// endTimeout bounds the wait for the end of a claim. It outlasts an election.
	endTimeout = 5 * time.Second
	// abandonedAfter is the age from which a claim will not get a response any more.
	abandonedAfter = time.Minute
)

var errAbandoned = web.NewProblem(http.StatusConflict, "conflict",
	"the first request with this Idempotency-Key was interrupted, and may have had its effect; to repeat it anyway, use another key")

// Do calls handle at most once for the request's Idempotency-Key, for an effect that is not a command. body is the request's. handle
// must either write a response in JSON, or return an error and have no effect.
//
// The key is claimed in the log before the effect, and the response is stored after it. If the node fails between the two, repetitions get
// a 409. The key is ignored if it is a new key of an account that has used up its
// budget for claims: a refusal would stop its traffic, and lose costs that have already arisen.
func (s *Store) Do(c *edge.Call, log *replica.Client, body []byte, handle func() error) error {
	if len(c.Header.Values(header.IdempotencyKey)) == 0 {
		return handle()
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
	ctx, cancel := c.Context()
	defer cancel()
	res, err := log.Propose(ctx, state.ClaimRequest{Claim: *claim})
	switch {
	case errors.Is(err, state.ErrUnknown):
		endClaim(log, claim)
		return err
	case replica.RefusedWith(err, state.CodeStorageLimit):
		return &state.Refusal{Code: state.CodeTooManyKeys} // without its claim, a retry would count again
	case err != nil:
		return err
	case res.Replay != nil:
		return once.repeat(res.Replay)
	}
	if err := handle(); err != nil {
		endClaim(log, claim)
		return err
	}
	once.storeResponse(log, claim)
	return nil
}

// storeResponse ends the claim with the response that the call has written. The effect has happened, so the client gets its response
// even if that cannot be stored.
func (o *Once) storeResponse(log *replica.Client, claim *state.Idempotency) {
	if response, err := o.recordWritten(claim); err == nil {
		endClaim(log, response)
	}
}

// recordWritten returns the response that the call has written, as the end of a claim.
func (o *Once) recordWritten(claim *state.Idempotency) (*state.Idempotency, error) {
	written := &o.call.HTTP.Response
	response, err := o.Record(written.StatusCode(), json.RawMessage(written.Body()))
	if err == nil {
		response.Hold = claim.Hold
	}
	return response, err
}

// repeat responds to a request whose key was claimed before.
func (o *Once) repeat(stored *state.Idempotency) error {
	switch {
	case !bytes.Equal(stored.Fingerprint, o.fingerprint):
		return &state.Refusal{Code: state.CodeIdempotencyMismatch}
	case stored.Status != 0:
		return o.Respond(state.Result{Replay: stored}, 0, nil)
	case o.call.Now.Sub(time.UnixMilli(stored.CreatedAt)) < abandonedAfter:
		return errIdempotencyInFlight
	}
	return errAbandoned
}

// endClaim proposes state.EndClaim. If that fails, the claim stays, which still prevents a second effect.
func endClaim(log *replica.Client, response *state.Idempotency) {
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	for {
		if _, err := log.Propose(ctx, state.EndClaim{Answer: *response}); !errors.Is(err, state.ErrUnavailable) {
			return
		}
		if !tick.Pause(ctx, endTimeout/20) {
			return
		}
	}
}
