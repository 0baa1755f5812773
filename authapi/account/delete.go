package account

import (
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// accountEvents bounds the audit events in the command that deletes an account. Further events follow in separate commands.
const accountEvents = 100

type deleteMeRequest struct {
	Password string `json:"password"`
}

// handleDeleteMe ends the caller's account.
func (s *Service) handleDeleteMe(c *edge.Call) error {
	var req deleteMeRequest
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.OwnAccount(c)
	if err != nil {
		return err
	}
	if err := s.Reauthenticate(c, user, req.Password); err != nil {
		return err
	}
	if err := s.checkOrganizationsMayEnd(user); err != nil {
		return err
	}
	if err := s.endManyOrganizations(c, user); err != nil {
		return err
	}
	events, err := s.accountEnds(c, user)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	first := events[:min(len(events), accountEvents)]
	if _, err := s.cfg.Cluster.Propose(ctx, state.DeleteUser{UserID: user.ID, PasswordHash: user.PasswordHash, At: c.Now.UnixMilli(), Audit: first}); err != nil {
		return err
	}
	for rest := events[len(first):]; len(rest) > 0; {
		n := min(len(rest), accountEvents)
		if _, err := s.cfg.Cluster.Propose(ctx, state.AppendAudit{Events: rest[:n]}); err != nil {
			s.cfg.Logger.Error("the end of memberships is not in the audit log", "error", err, "user", user.ID, "events", len(rest))
			break
		}
		rest = rest[n:]
	}
	c.Browser().DropCookies()
	return c.NoContent()
}

// endsWithAccount reports whether an organization is deleted with the account of this member.
func (s *Service) endsWithAccount(m state.Membership) (bool, error) {
	if m.Role != state.RoleOwner {
		return false, nil
	}
	members, err := s.cfg.State.MembersOf(m.OrganizationID, "", 2)
	return len(members) < 2, err
}

// checkOrganizationsMayEnd refuses to delete an account that would take a seller or a disabled organization with it.
func (s *Service) checkOrganizationsMayEnd(user *state.User) error {
	memberships, err := s.cfg.State.MembershipsOf(user.ID)
	if err != nil {
		return err
	}
	for _, m := range memberships {
		org, err := s.cfg.State.Organization(m.OrganizationID)
		if err != nil {
			return err
		}
		if org == nil || (!org.Seller && org.DisabledAt == 0) {
			continue
		}
		ends, err := s.endsWithAccount(m)
		if err != nil {
			return err
		}
		switch {
		case !ends:
		case org.DisabledAt != 0:
			return web.NewProblem(http.StatusConflict, state.CodeConflict,
				org.ID+" is suspended, and would be deleted with this account; ask the provider of this API to delete the account")
		default:
			return organization.SellerNotDeleted(org.ID)
		}
	}
	return nil
}

// accountEnds returns the audit events for deleting an account, in every organization concerned.
func (s *Service) accountEnds(c *edge.Call, user *state.User) ([]state.AuditEvent, error) {
	memberships, err := s.cfg.State.MembershipsOf(user.ID)
	if err != nil {
		return nil, err
	}
	events := []state.AuditEvent{
		c.Event("user.deleted", user.PersonalOrg, replica.KindUser, user.ID),
		c.Event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", EndAccountDeleted),
	}
	for _, m := range memberships {
		ends, err := s.endsWithAccount(m)
		if err != nil {
			return nil, err
		}
		e := c.Event("member.removed", m.OrganizationID, replica.KindUser, user.ID, "role", m.Role, "reason", EndAccountDeleted)
		if ends {
			e = c.Event("organization.deleted", m.OrganizationID, replica.KindOrganization, m.OrganizationID, "reason", EndAccountDeleted)
		}
		events = append(events, e)
	}
	return replica.InOrder(events...), nil
}
