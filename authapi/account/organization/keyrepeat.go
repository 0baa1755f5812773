package organization

import (
	"encoding/json"

	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// noteRepetition records that a repeated request shows a secret again. It does nothing for a first request. Call it before the
// answer is written: a thief may be the one who repeats, and the recovery from a leak must know each secret that the thief has seen.
func (s *Service) noteRepetition(c *edge.Call, once *idempotency.Once, res state.Result, org string, actor state.Actor) error {
	if res.Replay == nil {
		return nil
	}
	body, err := once.FirstResponse(res.Replay)
	if err != nil {
		return err
	}
	var key struct {
		ID string `json:"id"`
	}
	if err := json.Unmarshal(body, &key); err != nil {
		return err
	}
	events := []state.AuditEvent{c.Event("api_key.shown", org, replica.KindKey, key.ID)}
	var cmd state.Command = state.RepeatSecret{KeyID: key.ID, Actor: actor, Audit: events}
	if _, err := c.Propose(cmd); !replica.RefusedWith(err, state.CodeNotFound) { // a revoked key's secret opens nothing
		return err
	}
	return nil
}
