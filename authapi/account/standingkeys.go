package account

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// keysAtOnce is how many keys one command revokes. It must hold an audit event for each.
const keysAtOnce = 40

// revokeKeys revokes the user's keys one by one, and reports whether none of them works any more.
//
// It begins with those that state.User.KeysRevokedAt has not ended, such as the keys of earlier releases. For the others, it only
// writes the audit events and frees their places in the organization.
func (s *Service) revokeKeys(ctx context.Context, p *PasswordChange) bool {
	if err := s.revokeEachKey(ctx, p, func(k state.APIKey) bool { return k.RevokedAt != 0 }); err != nil {
		s.cfg.Logger.Error("not all keys were revoked after a password change", "error", err, "user", p.User.ID)
		return false
	}
	if err := s.revokeEachKey(ctx, p, func(state.APIKey) bool { return false }); err != nil {
		s.cfg.Logger.Error("not all keys were marked as revoked after a password change", "error", err, "user", p.User.ID)
	}
	return true
}

// revokeEachKey revokes the user's keys, except those that skip selects.
func (s *Service) revokeEachKey(ctx context.Context, p *PasswordChange, skip func(state.APIKey) bool) error {
	managed, _, err := s.organizationsOf(p.User.ID, p.roles)
	if err != nil {
		return err
	}
	descends := func(_ *state.APIKey, maker string) bool { return maker == p.User.ID }
	return s.searchKeys(managed, descends, func(keys []state.APIKey, _ int) (bool, error) {
		commands := s.revocations(p, slices.DeleteFunc(keys, skip))
		// Concurrent commands share a write to the log, and the wait for the other nodes.
		failures := make([]error, len(commands))
		var all sync.WaitGroup
		for i, c := range commands {
			all.Go(func() { failures[i] = s.untilDone(ctx, c) })
		}
		all.Wait()
		return true, cmp.Or(errors.Join(failures...), ctx.Err())
	})
}

// revocations returns the commands that revoke keys of the user.
func (s *Service) revocations(p *PasswordChange, keys []state.APIKey) (commands []state.SecureAccount) {
	for some := range slices.Chunk(keys, keysAtOnce) {
		c := state.SecureAccount{UserID: p.User.ID, Operator: p.roles == nil, Roles: p.roles, At: p.Set.At}
		for _, k := range some {
			c.Keys = append(c.Keys, k.ID)
			c.Audit = append(c.Audit, p.Event("api_key.revoked", k.OrganizationID, replica.KindKey, k.ID, "reason", EndPasswordChanged))
		}
		c.Audit = replica.InOrder(c.Audit...)
		commands = append(commands, c)
	}
	return commands
}

// untilDone proposes c until it has taken all its keys.
func (s *Service) untilDone(ctx context.Context, c state.SecureAccount) error {
	for {
		if result, err := s.step(ctx, c); err != nil || result.Outcome != state.OutcomeMore {
			return err
		}
	}
}

// organizationsOf returns where a user may know the secrets of keys. In the managed organizations, the user has one of the roles, or any
// role if roles is nil. The others include those that the user has left.
func (s *Service) organizationsOf(userID string, roles []string) (managed, others []string, err error) {
	memberships, err := s.cfg.State.MembershipsOf(userID)
	if err != nil {
		return nil, nil, err
	}
	for _, m := range memberships {
		if roles == nil || slices.Contains(roles, m.Role) {
			managed = append(managed, m.OrganizationID)
		}
	}
	shownIn, err := s.cfg.State.SecretsShownIn(userID)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range shownIn {
		org, err := s.cfg.State.Organization(id)
		if err != nil {
			return nil, nil, err
		}
		if org != nil && org.DeletedAt == 0 && !slices.Contains(managed, id) {
			others = append(others, id)
		}
	}
	return managed, others, nil
}

// searchKeys reads the keys of organizations. For each page, it calls visit with the keys that match, and with the number of keys read.
// maker is the user from whom a key descends.
func (s *Service) searchKeys(organizations []string, match func(k *state.APIKey, maker string) bool,
	visit func(keys []state.APIKey, read int) (goOn bool, err error),
) error {
	states := organization.NewKeyStates(s.cfg.State, time.Time{}) // a lineage does not depend on the time
	for _, id := range organizations {
		for after, more := "", true; more; {
			page, err := s.cfg.State.Keys(id, after, organization.KeyPage)
			if err != nil {
				return err
			}
			var found []state.APIKey
			for _, k := range page {
				makers, err := states.Makers(&k)
				if err != nil {
					return err
				}
				after = k.ID
				if match(&k, makers.UserID) {
					found = append(found, k)
				}
			}
			if goOn, err := visit(found, len(page)); err != nil || !goOn {
				return err
			}
			more = len(page) == organization.KeyPage
		}
	}
	return nil
}
