package idempotency

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/internal/header"
	"sluice/authapi/web"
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
// a 409. While some node may not know claims, the key is ignored. So is a new key of an account that has used up its
// budget for claims: a refusal would stop its traffic, and lose costs that have already arisen.
func (s *Store) Do(c *edge.Call, log *cluster.Client, body []byte, handle func() error) error {
	if len(c.Header.Values(header.IdempotencyKey)) == 0 || s.state.Level() < state.LevelOf(state.TypeClaimRequest) {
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
	case cluster.RefusedWith(err, state.CodeStorageLimit):
		return handle()
	case err != nil:
		return err
	case res.Replay != nil:
		return once.repeat(res.Replay)
	}
	if err := handle(); err != nil {
		endClaim(log, claim)
		return err
	}
	once.storeResponse(log)
	return nil
}

// DoInCommand is Do for an effect that is one command, which stores the claim if it succeeds. So a request without an effect writes
// nothing for its key. handle gets the claim, or nil if the command must have none.
func (s *Store) DoInCommand(c *edge.Call, log *cluster.Client, body []byte, handle func(claim *state.Idempotency) error) error {
	index, ok := s.state.(cluster.AnswerIndex)
	if !ok || len(c.Header.Values(header.IdempotencyKey)) == 0 || s.state.Level() < state.Level13 {
		return s.Do(c, log, body, func() error { return handle(nil) })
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
	var failure error
	switch stored, err := index.Answer(claim.Scope); {
	case err != nil:
		return err
	case stored == nil:
		failure = handle(claim)
	case stored.Status == 0:
		failure = errIdempotencyInFlight
	default:
		return once.repeat(stored)
	}
	if failure == nil {
		once.storeResponse(log)
		return nil
	}
	return once.afterFailure(log, index, claim, failure)
}

// afterFailure returns failure, unless the request turns out to be a repetition. This node may not have known that, because another node
// has only just served the first request.
func (o *Once) afterFailure(log *cluster.Client, index cluster.AnswerIndex, claim *state.Idempotency, failure error) error {
	if willBeRetried := errors.Is(failure, state.ErrUnavailable) || errors.Is(failure, state.ErrUnknown); !willBeRetried {
		if err := log.CatchUpQuietly(); err != nil {
			return err
		}
	}
	switch stored, err := index.Answer(claim.Scope); {
	case err != nil:
		return err
	case stored == nil:
	case bytes.Equal(stored.SealedBody, claim.SealedBody):
		endClaim(log, claim)
	default:
		return o.repeat(stored)
	}
	return failure
}

// storeResponse ends the claim with the response that the call has written. The effect has happened, so the client gets its response
// even if that cannot be stored.
func (o *Once) storeResponse(log *cluster.Client) {
	written := &o.call.HTTP.Response
	if response, err := o.Record(written.StatusCode(), json.RawMessage(written.Body())); err == nil {
		endClaim(log, response)
	}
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
func endClaim(log *cluster.Client, response *state.Idempotency) {
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	for {
		if _, err := log.Propose(ctx, state.EndClaim{Answer: *response}); !errors.Is(err, state.ErrUnavailable) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(endTimeout / 20):
		}
	}
}
