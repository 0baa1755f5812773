package keycheck

import (
	"context"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/raftfsm/state"
)

// deletedKeys is an optional part of the state.
type deletedKeys interface {
	RevokedByDeletion(key *state.APIKey) (bool, error)
}

// reportDeleted keeps a leaked key that a deletion has revoked from returning out of a backup. It leaves other keys alone.
// It acts even if leaked keys are kept, because it stops no key that works.
func (s *Service) reportDeleted(ctx context.Context, c *edge.Call, l leak, key *state.APIKey, secret string) error {
	view, ok := s.State.(deletedKeys)
	harmless := secret == secretPrevious && key.PreviousUntil <= c.Now.UnixMilli()
	if !ok || key.RevokedAt == 0 || harmless {
		return nil
	}
	if mayReturn, err := view.RevokedByDeletion(key); !mayReturn {
		return err
	}
	event := c.Event("api_key.leaked", key.OrganizationID, cluster.KindKey, key.ID, "action", "revoked", "secret", secret, "url", l.URL, "source", l.Source)
	_, err := s.Cluster.Propose(ctx, state.RevokeDeletedKey{KeyID: key.ID, Audit: []state.AuditEvent{event}})
	return err
}
