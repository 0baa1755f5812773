package operator

import (
	"context"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// RestoredKeys is the result of RestoreKeys.
type RestoredKeys struct {
	Restored int `json:"restored"`
}

// RestoreKeys enables the keys that were disabled by the revocation of the named key. Keys that were shown or changed since before
// (RFC 3339) stay disabled, and so do the keys that they descend from. After an error, some keys may remain; call it again.
func (s *Service) RestoreKeys(ctx context.Context, by Operator, name, before string) (done RestoredKeys, err error) {
	maker, err := s.lookUpKey(name)
	if err != nil {
		return done, operatorError(err)
	}
	var filter organization.KeyFilter
	if err := filter.OnlyRestorable(maker, before, s.cfg.Clock()); err != nil {
		return done, err
	}
	for after := ""; ; {
		keys, err := s.cfg.State.Keys(maker.OrganizationID, after, organization.KeyPage)
		if err != nil || len(keys) == 0 {
			return done, err
		}
		after = keys[len(keys)-1].ID
		n, err := s.restorePage(ctx, by, keys, &filter)
		if err != nil {
			return done, err
		}
		done.Restored += n
	}
}

// restorePage enables the keys that filter selects, and returns their number.
func (s *Service) restorePage(ctx context.Context, by Operator, keys []state.APIKey, filter *organization.KeyFilter) (int, error) {
	now := s.cfg.Clock()
	states := organization.NewKeyStates(s.cfg.State, now)
	var cmds []state.UpdateKey
	for i := range keys {
		k := &keys[i]
		if err := states.Apply(k); err != nil {
			return 0, err
		}
		if k.RevokedAt != 0 || !filter.Selects(k, now) {
			continue
		}
		if err := organization.CheckEnable(k); err != nil {
			return 0, err
		}
		cmds = append(cmds, state.UpdateKey{KeyID: k.ID, Actor: asOperator, Enabled: new(true), Audit: []state.AuditEvent{
			by.event(now, "api_key.updated", k.OrganizationID, replica.KindKey, k.ID,
				"changed", "enabled", "enabled", "true", "restored_from", k.DisabledBy),
		}})
	}
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	if err := organization.ProposeUpdates(ctx, s.cfg.Cluster, cmds); err != nil {
		return 0, operatorError(err)
	}
	return len(cmds), nil
}
