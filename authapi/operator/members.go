package operator

import (
	"errors"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Member is a member of an organization as operators see it.
type Member struct {
	UserID    string `json:"user_id"`
	Username  string `json:"username"`
	Email     string `json:"email"`
	Role      string `json:"role"`
	CreatedAt string `json:"created_at"`
}

// FindOrganization returns an organization by its id, even a deleted one.
func (s *Service) FindOrganization(id string) (Organization, error) {
	org, err := foundHere(s, func() (*state.Organization, error) {
		if !web.PlainID(id) {
			return nil, nil
		}
		return organization.Read(s.cfg.State, id)
	})
	switch {
	case errors.Is(err, ErrNoSubject):
		return Organization{}, errNoSuchOrganization()
	case err != nil:
		return Organization{}, err
	}
	return s.showOrganization(org)
}

// ListMembers lists an organization's members by their ids. query has limit and cursor.
func (s *Service) ListMembers(organizationID string, query func(name string) string) (Page[Member], error) {
	if _, err := s.FindOrganization(organizationID); err != nil {
		return Page[Member]{}, err
	}
	read := func(after string, limit int) ([]state.Membership, error) {
		return s.cfg.State.MembersOf(organizationID, after, limit)
	}
	return listForOperator(s, "members", organizationID, query, read, func(m *state.Membership) string { return m.UserID },
		func(m *state.Membership) []string { return []string{m.UserID} },
		func(m *state.Membership) (Member, error) { return showMember(s.cfg.State, m) })
}

func showMember(from replica.State, m *state.Membership) (Member, error) {
	out := Member{UserID: m.UserID, Role: m.Role, CreatedAt: web.FormatTime(m.CreatedAt)}
	user, err := from.User(m.UserID)
	if user != nil {
		out.Username, out.Email = user.Username, user.Email
	}
	return out, err
}
