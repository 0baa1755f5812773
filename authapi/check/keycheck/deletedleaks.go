package keycheck

import (
	"context"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// reportDeleted keeps a leaked key that a deletion has revoked from returning out of a backup. It leaves other keys alone.
// It acts even if leaked keys are kept, because it stops no key that works.
func (s *Service) reportDeleted(ctx context.Context, c *edge.Call, l leak, key *state.APIKey, secret string) error {
	harmless := secret == secretPrevious && key.PreviousUntil <= c.Now.UnixMilli()
	if key.RevokedAt == 0 || harmless {
		return nil
	}
	if mayReturn, err := s.State.RevokedByDeletion(key); !mayReturn {
		return err
	}
	event := c.Event("api_key.leaked", key.OrganizationID, replica.KindKey, key.ID, "action", "revoked", "secret", secret, "url", l.URL, "source", l.Source)
	_, err := s.Cluster.Propose(ctx, state.RevokeDeletedKey{KeyID: key.ID, Audit: []state.AuditEvent{event}})
	return err
}
