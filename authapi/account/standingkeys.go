package account

import (
	"context"
	"slices"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/organization"
	"sluice/raftfsm/state"
)

// revokeEachKey revokes the user's keys one by one. That ends those that state.User.KeysRevokedAt does not cover, such as the keys of
// earlier releases. For the others, it only writes the audit events and frees their places in the organization.
func (s *Service) revokeEachKey(ctx context.Context, p *PasswordChange) error {
	return s.searchKeys(p.User.ID, p.roles, false, func(keys []state.APIKey, _ int) (bool, error) {
		for some := range slices.Chunk(keys, keysAtOnce) {
			c := state.SecureAccount{UserID: p.User.ID, Operator: p.roles == nil, Roles: p.roles, At: p.Set.At}
			for _, k := range some {
				c.Keys = append(c.Keys, k.ID)
				c.Audit = append(c.Audit, p.Event("api_key.revoked", k.OrganizationID, cluster.KindKey, k.ID, "reason", EndPasswordChanged))
			}
			c.Audit = cluster.InOrder(c.Audit...)
			if _, err := s.cluster.Propose(ctx, c); err != nil {
				return false, err
			}
		}
		return true, ctx.Err()
	})
}

// searchKeys reads the keys of the organizations in which the user has one of the roles, or any role if roles is nil. For each page,
// it calls visit with the keys that descend from the user, and with the number of keys read. If rotated is true, it adds the keys
// whose RotatedBy is the user.
func (s *Service) searchKeys(userID string, roles []string, rotated bool,
	visit func(keys []state.APIKey, read int) (goOn bool, err error),
) error {
	memberships, err := s.state.MembershipsOf(userID)
	if err != nil {
		return err
	}
	states := organization.NewKeyStates(s.state, time.Time{}) // a lineage does not depend on the time
	for _, m := range memberships {
		for after, more := "", roles == nil || slices.Contains(roles, m.Role); more; {
			page, err := s.state.Keys(m.OrganizationID, after, organization.KeyPage)
			if err != nil {
				return err
			}
			var found []state.APIKey
			for _, k := range page {
				makers, err := states.Makers(&k)
				if err != nil {
					return err
				}
				if after = k.ID; makers.UserID == userID || rotated && k.RotatedBy == userID {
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
