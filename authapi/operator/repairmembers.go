package operator

import (
	"context"
	"net/http"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// checkRole returns an error unless members of the organization can have this role.
func checkRole(organizationID, role string) error {
	if organizationID == DefaultOrgID && role == state.RoleOwner {
		return web.Conflict("the organization default belongs to the operators and has no owners: make the user an admin")
	}
	return web.InvalidFields(organization.CheckRole(role, nil))
}

// userFor finds a user whose place in an organization is about to change.
func (r repair) userFor(organizationID, name string) (*state.User, error) {
	user, err := r.lookUpUser(name)
	if err != nil {
		return nil, operatorError(err)
	}
	_, err = r.FindOrganization(organizationID)
	return user, err
}

// newcomer is userFor for a user who is to get a role.
func (r repair) newcomer(organizationID, name, role string) (*state.User, error) {
	if name == "" {
		return nil, web.Invalid("user", "is required: an id, a user name or an e-mail address")
	}
	user, err := r.userFor(organizationID, name)
	switch {
	case err != nil:
		return nil, err
	case user.DisabledAt != 0:
		return nil, web.Conflict("the user is disabled; enable the user first")
	case r.cfg.Auth.MustVerify(user): // it may be a stranger's, who would keep the role after correcting the address
		return nil, web.Conflict("anyone may have registered this account, because its address is not verified; wait until the user has verified it")
	}
	if err := r.checkAddress(user, name); err != nil {
		return nil, err
	}
	return user, checkRole(organizationID, role)
}

// checkAddress returns an error if name is an address that the user has only typed. The operator means the address's real owner.
func (r repair) checkAddress(user *state.User, name string) error {
	if !strings.Contains(name, "@") {
		return nil
	}
	if proven, err := r.cfg.Accounts.HasProvenEmail(user); proven || err != nil {
		return err
	}
	return web.Conflict("anyone may have registered this address, because it is not verified; if the account " + user.Username +
		" belongs to the person you mean, name it by its id " + user.ID)
}

func (r repair) member(organizationID, name string) (*state.User, *state.Membership, error) {
	user, err := r.userFor(organizationID, name)
	if err != nil {
		return nil, nil, err
	}
	m, err := r.cfg.State.Membership(organizationID, user.ID)
	if err == nil && m == nil {
		err = web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the user is not a member of this organization: see `sluice member list`")
	}
	return user, m, err
}

// AddMember makes a user a member at once, even if members must send invitations.
func (s *Service) AddMember(ctx context.Context, by Operator, organizationID, name, role, note string) (Member, error) {
	r := repair{s, by, note}
	user, err := r.newcomer(organizationID, name, role)
	if err != nil {
		return Member{}, err
	}
	if ctx, err = r.withOrganization(ctx, by, organizationID); err != nil {
		return Member{}, operatorError(err)
	}
	m := state.Membership{OrganizationID: organizationID, UserID: user.ID, Role: role, CreatedAt: r.now()}
	err = r.propose(ctx, state.AddMember{
		Membership: m, Actor: asOperator, Audit: r.audit("member.added", organizationID, replica.KindUser, user.ID, "role", role),
	})
	if err != nil {
		return Member{}, err
	}
	return showMember(r.cfg.State, &m)
}

// SetRole gives a member another role.
func (s *Service) SetRole(ctx context.Context, by Operator, organizationID, name, role, note string) (Member, error) {
	r := repair{s, by, note}
	if err := checkRole(organizationID, role); err != nil {
		return Member{}, err
	}
	user, m, err := r.member(organizationID, name)
	if err == nil {
		err = r.checkAddress(user, name)
	}
	if err != nil {
		return Member{}, err
	}
	err = r.propose(ctx, state.UpdateMember{
		OrganizationID: organizationID, UserID: m.UserID, Role: role, Actor: asOperator, At: r.now(),
		Audit: r.audit("member.updated", organizationID, replica.KindUser, m.UserID, "from", m.Role, "role", role),
	})
	if err != nil {
		return Member{}, err
	}
	m.Role = role
	return showMember(r.cfg.State, m)
}

// RemoveMember ends a membership.
func (s *Service) RemoveMember(ctx context.Context, by Operator, organizationID, name, note string) error {
	r := repair{s, by, note}
	_, m, err := r.member(organizationID, name)
	if err != nil {
		return err
	}
	return r.propose(ctx, r.removal(m))
}

func (r repair) removal(m *state.Membership, detail ...string) state.Command {
	return state.RemoveMember{
		OrganizationID: m.OrganizationID, UserID: m.UserID, Actor: asOperator, At: r.now(),
		Audit: r.audit("member.removed", m.OrganizationID, replica.KindUser, m.UserID, append([]string{"role", m.Role}, detail...)...),
	}
}

// TransferOrganization makes a user the only owner. The user need not be a member. The previous owners stay as admins.
func (s *Service) TransferOrganization(ctx context.Context, by Operator, id, name, note string) (Organization, error) {
	r := repair{s, by, note}
	user, err := r.newcomer(id, name, state.RoleOwner)
	if err != nil {
		return Organization{}, err
	}
	previous, err := r.ownersOf(id)
	if err != nil {
		return Organization{}, err
	}
	err = r.propose(ctx, state.TransferOrg{
		OrganizationID: id, ToUserID: user.ID, Actor: asOperator, At: r.now(),
		Audit: r.audit("organization.transferred", id, replica.KindOrganization, id, "from", strings.Join(previous, " "), "to", user.ID),
	})
	if err != nil {
		return Organization{}, err
	}
	return r.FindOrganization(id)
}

// ownersOf returns the ids of the users who own an organization.
func (r repair) ownersOf(organizationID string) (ids []string, err error) {
	const maxMembers = 1000
	members, err := r.cfg.State.MembersOf(organizationID, "", maxMembers)
	for _, m := range members {
		if m.Role == state.RoleOwner {
			ids = append(ids, m.UserID)
		}
	}
	return ids, err
}

// ListInvitations lists an organization's invitations. query has limit, cursor and include_ended.
func (s *Service) ListInvitations(organizationID string, query func(name string) string) (page Page[organization.InvitationBody], err error) {
	if _, err := s.FindOrganization(organizationID); err != nil {
		return page, err
	}
	withEnded, err := organization.IncludesEnded(query)
	if err != nil {
		return page, err
	}
	read := func(after string, limit int) ([]state.Invitation, error) {
		return s.cfg.State.InvitationsTo(organizationID, after, limit)
	}
	found, err := listForOperator(s, "invitations", organizationID, query, read, func(i *state.Invitation) string { return i.Invitee() },
		func(i *state.Invitation) []string { return []string{i.UserID, i.Email} },
		func(i *state.Invitation) (state.Invitation, error) { return *i, nil })
	if err != nil {
		return page, err
	}
	page.NextCursor = found.NextCursor
	page.Data, err = organization.ShowInvitations(s.cfg.State, found.Data, s.cfg.Clock(), withEnded)
	return page, err
}

// WithdrawInvitation ends the invitation of an address or a user.
func (s *Service) WithdrawInvitation(ctx context.Context, by Operator, organizationID, name, note string) error {
	r := repair{s, by, note}
	i, err := r.invitation(organizationID, name)
	if err != nil {
		return err
	}
	if i == nil {
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "this organization has not invited the user: see `sluice invitation list`")
	}
	kind, id := organization.InvitationSubject(i)
	return r.propose(ctx, state.EndInvitation{
		OrganizationID: organizationID, UserID: i.Invitee(), Actor: asOperator,
		Audit: r.audit("invitation.withdrawn", organizationID, kind, id, "role", i.Role),
	})
}

// invitation returns the invitation for an address, or else that of the user whom name stands for. It returns nil if there is none.
func (r repair) invitation(organizationID, name string) (*state.Invitation, error) {
	if _, err := r.FindOrganization(organizationID); err != nil {
		return nil, err
	}
	if email, ok := web.NormalEmail(name); ok {
		if i, err := r.cfg.State.Invitation(organizationID, state.AddressID(email)); i != nil || err != nil {
			return i, err
		}
	}
	user, err := r.lookUpUser(name)
	if err != nil {
		return nil, operatorError(err)
	}
	return r.cfg.State.Invitation(organizationID, user.ID)
}
