package organization

import (
	"cmp"
	"context"
	"slices"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// restoresAtOnce is how many keys are enabled at the same time.
const restoresAtOnce = 32

// clockSlack is how far the caller's clock may be ahead.
const clockSlack = 5 * time.Second

type restoreKeysRequest struct {
	KeyID  string `json:"key_id"`
	Before string `json:"before"`
}

// handleRestoreKeys enables one page of the keys that were disabled by the revocation of their maker, and lists them.
//
// The caller must name a time before the leak. Keys that were shown or changed since then may be in the thief's hands.
// They stay disabled, and so do the keys that they descend from.
func (s *Service) handleRestoreKeys(c *edge.Call) error {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	maker, filter, err := s.readRestore(c)
	if err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	keys, next, err := s.selectKeys(c, maker.OrganizationID, after, limit, filter)
	if err != nil {
		return err
	}
	cmds := make([]state.UpdateKey, len(keys))
	for i := range keys {
		cmds[i] = state.UpdateKey{KeyID: keys[i].ID, Enabled: new(true), Audit: []state.AuditEvent{
			c.Event("api_key.updated", maker.OrganizationID, replica.KindKey, keys[i].ID, "changed", "enabled", "enabled", "true", "restored_from", maker.ID),
		}}
		if err := s.permitUpdate(c, &keys[i], &cmds[i]); err != nil {
			return err
		}
	}
	ctx, cancel := c.Context()
	defer cancel()
	if err := ProposeUpdates(ctx, s.cfg.Cluster, cmds); err != nil {
		return err
	}
	restored, states := keys[:0], NewKeyStates(s.cfg.State, c.Now)
	for i := range cmds {
		key, err := s.cfg.State.Key(cmds[i].KeyID)
		if err == nil && key != nil {
			err = states.Apply(key)
		}
		if err != nil {
			return err
		}
		if key != nil && key.RevokedAt == 0 {
			restored = append(restored, *key)
		}
	}
	return s.writeKeys(c, restored, next)
}

// readRestore returns the revoked key that the body names, and the filter of the keys to enable.
func (s *Service) readRestore(c *edge.Call) (maker *state.APIKey, filter KeyFilter, err error) {
	if err := s.allowOwn(c, OpManageKeys); err != nil {
		return nil, filter, err
	}
	var req restoreKeysRequest
	if err := c.Decode(&req); err != nil {
		return nil, filter, err
	}
	if req.KeyID == "" {
		return nil, filter, web.Invalid("key_id", "is required: the id of the revoked key, which the disabled keys show as disabled_by")
	}
	if maker, err = s.visibleKey(c, req.KeyID); err != nil {
		return nil, filter, err
	}
	if filter, err = s.callersFilter(c, maker.OrganizationID); err == nil {
		err = filter.OnlyRestorable(maker, req.Before, c.Now)
	}
	return maker, filter, err
}

// OnlyRestorable narrows f to the keys that the revocation of maker has disabled, and that are untouched since beforeLeak (RFC 3339).
func (f *KeyFilter) OnlyRestorable(maker *state.APIKey, beforeLeak string, now time.Time) error {
	before, ok := web.ParseTime(beforeLeak)
	switch {
	case !ok || before <= 0:
		return web.Invalid("before", "must be a time before the key leaked, like 2030-01-02T15:04:05Z; keys that were shown or changed since then stay disabled")
	case maker.RevokedAt == 0:
		return web.Conflict("this key is not revoked; if it is disabled, enable it, and the keys that it created work again")
	case maker.Binds&state.BindsSuspension == 0:
		return web.Conflict("the revocation of this key disabled no keys; give the id that the disabled keys show as disabled_by")
	case before > now.Add(clockSlack).UnixMilli():
		return web.Invalid("before", "is in the future, so it would enable a thief's keys too; give a time before the key leaked")
	}
	f.disabledBy, f.unchangedSince = maker.ID, before
	return nil
}

// ProposeUpdates proposes commands side by side. It skips keys that were revoked meanwhile. After an error, some commands may be done.
func ProposeUpdates(ctx context.Context, to *replica.Client, cmds []state.UpdateKey) error {
	ctx = replica.WithWatcher(ctx, nil) // a warning for each of thousands of keys would help nobody
	for some := range slices.Chunk(cmds, restoresAtOnce) {
		if err := cmp.Or(replica.Failures(some, func(i int) error { return to.ProposeUnlessGone(ctx, some[i]) })...); err != nil {
			return err
		}
	}
	return nil
}
