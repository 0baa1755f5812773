package organization

import (
	"net/http"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const invitationLife = 7 * 24 * time.Hour

// InvitationBody is an invitation as both sides see it.
type InvitationBody struct {
	OrganizationID   string `json:"organization_id"`
	OrganizationName string `json:"organization_name"`
	UserID           string `json:"user_id"`
	Username         string `json:"username"`
	Role             string `json:"role"`
	CreatedAt        string `json:"created_at"`
	ExpiresAt        string `json:"expires_at"`
}

// invite finishes handleAddMember if users must agree to a membership.
func (s *Service) invite(c *edge.Call, once *idempotency.Once, m *state.Membership, answer *memberBody) error {
	if s.state.Level() < state.Level3 {
		return web.NewProblem(http.StatusConflict, "conflict", "users cannot be invited until every node has the new version; try again after the upgrade")
	}
	answer.Status = "invited"
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.Invite{
		Invitation: state.Invitation{
			OrganizationID: m.OrganizationID, UserID: m.UserID, Role: m.Role, CreatedAt: m.CreatedAt,
			ExpiresAt: invitationEnd(c), By: Actor(c, opManageMembers),
		},
		Audit:       []state.AuditEvent{c.Event("invitation.created", m.OrganizationID, cluster.KindUser, m.UserID, "role", m.Role)},
		Idempotency: record,
	})
	if err != nil {
		return err
	}
	return once.Answer(res, http.StatusCreated, answer)
}

// invitationEnd returns when the caller's invitation expires. It does not outlast a key's secret, which may be in its grace period.
func invitationEnd(c *edge.Call) int64 {
	end := c.Now.Add(invitationLife).UnixMilli()
	if c.Principal.KeyID != "" {
		return min(end, c.Credential.ValidTo)
	}
	return end
}

// isOpen reports whether an invitation can still be answered.
func isOpen(from cluster.State, i *state.Invitation, now time.Time) (bool, error) {
	sender, err := from.User(i.By.UserID)
	return i.Open(sender, now.UnixMilli()), err
}

func (s *Service) handleListInvitations(c *edge.Call) error {
	s.cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadMembers, c.Param(0))
	if err != nil {
		return err
	}
	return s.writeInvitations(c, a.org.ID, s.state.InvitationsTo, func(i *state.Invitation) string { return i.UserID })
}

func (s *Service) handleOwnInvitations(c *edge.Call) error {
	s.cluster.CatchUpToRead()
	return s.writeInvitations(c, c.Principal.UserID, s.state.InvitationsOf, func(i *state.Invitation) string { return i.OrganizationID })
}

// writeInvitations answers with a page of what read lists in the order of key. Invitations that are over make the page shorter.
func (s *Service) writeInvitations(c *edge.Call, of string, read func(of, after string, limit int) ([]state.Invitation, error), key func(*state.Invitation) string) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	found, err := read(of, after, limit+1)
	if err != nil {
		return err
	}
	next := ""
	if len(found) > limit {
		found, next = found[:limit], key(&found[limit-1])
	}
	list, err := ShowInvitations(s.state, found, c.Now)
	if err != nil {
		return err
	}
	return c.WritePage(list, next)
}

// ShowInvitations returns those of the invitations that are not over.
func ShowInvitations(from cluster.State, found []state.Invitation, now time.Time) ([]InvitationBody, error) {
	list := []InvitationBody{}
	for _, i := range found {
		org, err := from.Organization(i.OrganizationID)
		if err != nil {
			return nil, err
		}
		user, err := from.User(i.UserID)
		if err != nil {
			return nil, err
		}
		open, err := isOpen(from, &i, now)
		if err != nil {
			return nil, err
		}
		if open && org != nil && org.DeletedAt == 0 && user != nil && user.DeletedAt == 0 {
			list = append(list, InvitationBody{org.ID, org.Name, i.UserID, user.Username, i.Role, web.FormatTime(i.CreatedAt), web.FormatTime(i.ExpiresAt)})
		}
	}
	return list, nil
}

// invitation finds an open invitation, or returns a 404.
func (s *Service) invitation(c *edge.Call, organizationID, userID string) (*state.Invitation, error) {
	if !web.PlainID(organizationID) || !web.PlainID(userID) {
		return nil, web.NotFound()
	}
	// Another node may just have made or replaced it.
	if err := s.cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	i, err := s.state.Invitation(organizationID, userID)
	open := false
	if err == nil && i != nil {
		open, err = isOpen(s.state, i, c.Now)
	}
	if err == nil && !open {
		return nil, web.NotFound()
	}
	return i, err
}

func (s *Service) handleAcceptInvitation(c *edge.Call) error {
	i, err := s.invitation(c, c.Param(0), c.Principal.UserID)
	if err != nil {
		return err
	}
	m := state.Membership{OrganizationID: i.OrganizationID, UserID: i.UserID, Role: i.Role, CreatedAt: c.Now.UnixMilli()}
	event := c.Event("member.added", m.OrganizationID, cluster.KindUser, m.UserID, "role", m.Role, "invited_by", i.By.UserID+i.By.KeyID)
	ctx, cancel := c.Context()
	defer cancel()
	_, err = s.cluster.Propose(ctx, state.AcceptInvitation{Membership: m, Audit: []state.AuditEvent{event}})
	if cluster.RefusedWith(err, state.CodeForbidden) {
		return web.NewProblem(http.StatusConflict, "conflict", "the sender of this invitation can no longer give the role; ask for a new invitation")
	}
	if err != nil {
		return err
	}
	return s.writeMember(c, http.StatusOK, &m)
}

func (s *Service) handleRefuseInvitation(c *edge.Call) error {
	i, err := s.invitation(c, c.Param(0), c.Principal.UserID)
	if err != nil {
		return err
	}
	event := c.Event("invitation.refused", i.OrganizationID, cluster.KindUser, i.UserID, "role", i.Role)
	event.IP, event.UserAgent = "", "" // otherwise a stranger could learn them by inviting the user
	return s.endInvitation(c, i, event)
}

func (s *Service) handleWithdrawInvitation(c *edge.Call) error {
	a, err := s.Allow(c, opManageMembers, c.Param(0))
	if err != nil {
		return err
	}
	i, err := s.invitation(c, a.org.ID, c.Param(1))
	if err != nil {
		return err
	}
	if err := mayGive(c, a, i.Role); err != nil {
		return err
	}
	return s.endInvitation(c, i, c.Event("invitation.withdrawn", i.OrganizationID, cluster.KindUser, i.UserID, "role", i.Role))
}

func (s *Service) endInvitation(c *edge.Call, i *state.Invitation, event state.AuditEvent) error {
	ctx, cancel := c.Context()
	defer cancel()
	_, err := s.cluster.Propose(ctx, state.EndInvitation{
		OrganizationID: i.OrganizationID, UserID: i.UserID, Actor: Actor(c, opManageMembers), Audit: []state.AuditEvent{event},
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}
