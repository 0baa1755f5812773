package idempotency

import (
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
		return once.repeat(res)
	}
	if err := handle(); err != nil {
		endClaim(log, claim)
		return err
	}
	// The effect has happened, so the client gets its response even if that cannot be stored.
	if response, err := once.Record(c.HTTP.Response.StatusCode(), json.RawMessage(c.HTTP.Response.Body())); err == nil {
		endClaim(log, response)
	}
	return nil
}

// repeat responds to a request whose key was claimed before.
func (o *Once) repeat(res state.Result) error {
	switch {
	case res.Replay.Status != 0:
		return o.Respond(res, 0, nil)
	case o.call.Now.Sub(time.UnixMilli(res.Replay.CreatedAt)) < abandonedAfter:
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
