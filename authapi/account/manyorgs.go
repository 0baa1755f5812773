package account

import (
	"errors"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// How many organizations and memberships can be deleted with an account in one log entry. The state machine accepts somewhat
// more organizations, because others may be created meanwhile.
const (
	organizationsAtOnce = 250
	membershipsAtOnce   = 1000
)

// endManyOrganizations makes the deletion of an account fit into one log entry. Below feature level 3, a user could create any
// number of organizations. It deletes the excess of those without other members. If the account cannot be deleted for another
// reason, it deletes nothing.
func (s *Service) endManyOrganizations(c *edge.Call, user *state.User) error {
	memberships, err := s.cfg.State.MembershipsOf(user.ID)
	if err != nil || len(memberships) <= organizationsAtOnce {
		return err
	}
	var alone []string
	for _, m := range memberships {
		others, err := HasOthers(s.cfg.State, m)
		switch {
		case err != nil:
			return err
		case !others && m.Role == state.RoleOwner && m.OrganizationID != user.PersonalOrg:
			alone = append(alone, m.OrganizationID)
		}
	}
	left := max(min(organizationsAtOnce, membershipsAtOnce-(len(memberships)-len(alone))), 0)
	var commands []state.DeleteOrg
	for i := range len(alone) - left {
		id := alone[i]
		commands = append(commands, state.DeleteOrg{
			OrganizationID: id, Actor: organization.Actor(c, organization.OpDeleteOrganization), At: c.Now.UnixMilli(),
			Audit: []state.AuditEvent{c.Event("organization.deleted", id, replica.KindOrganization, id, "reason", EndAccountDeleted)},
		})
	}
	ctx, cancel := c.Context()
	defer cancel()
	return errors.Join(replica.Failures(commands, func(i int) error { return s.cfg.Cluster.ProposeUnlessGone(ctx, commands[i]) })...)
}

// HasOthers reports whether an organization has members besides m. If it has and m is the only active owner, it also returns a
// refusal.
func HasOthers(from replica.State, m state.Membership) (bool, error) {
	const page = 200
	others, owners := false, m.Role != state.RoleOwner
	for after := ""; ; {
		list, err := from.MembersOf(m.OrganizationID, after, page)
		if err != nil {
			return false, err
		}
		for _, o := range list {
			if after = o.UserID; o.UserID == m.UserID {
				continue
			}
			others = true
			if !owners && o.Role == state.RoleOwner {
				u, err := from.User(o.UserID)
				if err != nil {
					return false, err
				}
				owners = u != nil && u.DeletedAt == 0 && u.DisabledAt == 0
			}
			if owners {
				return true, nil
			}
		}
		if len(list) < page {
			if others {
				return true, &state.Refusal{Code: state.CodeLastOwner}
			}
			return false, nil
		}
	}
}
