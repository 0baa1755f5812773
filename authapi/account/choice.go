package account

import (
	"cmp"
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// NotAMember returns the 404 for a chosen organization that is not the user's, whether it exists or not.
func NotAMember() *web.Problem {
	return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the user is not a member of this organization; name one of the user's organizations in organization_id")
}

// membershipEnded returns the 401 for a session whose organization is no longer the user's. It names an organization with which the
// session can go on, because the client has no valid access token with which to list them.
func membershipEnded(user *state.User) *web.Problem {
	p := web.NewProblem(http.StatusUnauthorized, "membership_ended",
		"the user is no longer a member of the session's organization; refresh with another organization_id, or sign in again")
	p.PersonalOrganizationID = user.PersonalOrg
	return p
}

// CheckChoice refuses an organization_id that no user could choose. "" means that the request has none.
func (s *Service) CheckChoice(organizationID string) error {
	switch {
	case organizationID == "":
	case !web.PlainID(organizationID):
		return NotAMember()
	}
	return nil
}

// SessionFor is NewSession for a user who has proved who they are, and who may have chosen an organization. If the membership
// ends before the session is stored, the session's tokens are refused.
func (s *Service) SessionFor(c *edge.Call, user *state.User, organizationID string) (state.Session, *TokensBody, error) {
	if organizationID == user.PersonalOrg {
		organizationID = ""
	}
	if err := s.CheckChoice(organizationID); err != nil {
		return state.Session{}, nil, err
	}
	role := state.RoleOwner // of the personal organization
	if organizationID != "" {
		member, err := replica.Found(s.cfg.Cluster, func() (*state.Membership, error) { return s.cfg.State.Membership(organizationID, user.ID) })
		if err != nil {
			return state.Session{}, nil, err
		}
		if member == nil {
			return state.Session{}, nil, NotAMember()
		}
		role = member.Role
	}
	session, pair, err := s.newSession(c, user, cmp.Or(organizationID, user.PersonalOrg), role)
	session.OrganizationID = organizationID
	return session, pair, err
}

// Created returns the audit events of a sign-in. The user's own log always gets one. Otherwise a thief could hide a sign-in by
// choosing an organization.
func Created(c *edge.Call, user *state.User, session *state.Session, detail ...string) []state.AuditEvent {
	var events []state.AuditEvent
	for _, org := range logsOf(user, session.OrganizationID) {
		events = append(events, replica.ByUser(user.ID, c.Event("session.created", org, replica.KindSession, session.ID, detail...)))
	}
	return events
}

// signedOut returns the audit events for sessions that the caller ends. The token's organization learns only of its own session.
func (s *Service) signedOut(c *edge.Call, kind, id, reason string) ([]state.AuditEvent, error) {
	user, err := s.cfg.State.User(c.Principal.UserID)
	if err != nil || user == nil {
		return nil, err
	}
	chosen := c.Principal.OrganizationID
	if kind == replica.KindSession && id != c.Principal.SessionID {
		chosen = ""
	}
	var events []state.AuditEvent
	for _, org := range logsOf(user, chosen) {
		events = append(events, c.Event("session.ended", org, kind, id, "reason", reason))
	}
	return events, nil
}

// logsOf returns the user's personal organization, and the chosen one if it is another.
func logsOf(user *state.User, chosen string) []string {
	if chosen == "" || chosen == user.PersonalOrg {
		return []string{user.PersonalOrg}
	}
	return []string{user.PersonalOrg, chosen}
}

// renewedToken issues the access token of a refresh that this node has applied. It reads the session and the user again, because
// the node may have been behind an earlier change of the organization, or the verification of the address.
func (s *Service) renewedToken(c *edge.Call, userID, sessionID, chosen string) (token string, expires int64, err error) {
	session, err := s.cfg.State.Session(sessionID)
	if err != nil {
		return "", 0, err
	}
	user, err := s.cfg.State.User(userID)
	if err != nil {
		return "", 0, err
	}
	if session == nil || user == nil {
		return "", 0, SessionEnded()
	}
	organizationID := cmp.Or(chosen, session.OrganizationID, user.PersonalOrg)
	member, err := s.cfg.State.Membership(organizationID, user.ID)
	if err != nil {
		return "", 0, err
	}
	role := "" // the refresh token is spent, so a member who was removed just now must still get its successor
	if member != nil {
		role = member.Role
	}
	return s.accessToken(c, user, session, organizationID, role)
}
