package organization

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const invitationLife = 7 * 24 * time.Hour

// InvitationBody is an invitation as both sides see it. For one by address, the sender sees no UserID and no Username.
type InvitationBody struct {
	OrganizationID   string  `json:"organization_id"`
	OrganizationName string  `json:"organization_name"`
	UserID           string  `json:"user_id"`
	Username         string  `json:"username"`
	Email            *string `json:"email"` // of an invitation by address
	Role             string  `json:"role"`
	CreatedAt        string  `json:"created_at"`
	ExpiresAt        string  `json:"expires_at"`
	SenderEmail      *string `json:"sender_email"`
	EndedReason      *string `json:"ended_reason"` // nil while the invitation can be accepted
}

// inviteUser finishes handleAddMember if users must agree to a membership.
func (s *Service) inviteUser(c *edge.Call, once *idempotency.Once, user *state.User, organizationID, role string) error {
	res, answer, err := s.invite(c, once, state.Invitation{OrganizationID: organizationID, UserID: user.ID, Role: role}, user.Username, nil)
	if err != nil {
		return err
	}
	return once.Respond(res, http.StatusCreated, answer)
}

// invite stores the caller's invitation, and returns the response to it.
func (s *Service) invite(c *edge.Call, once *idempotency.Once, i state.Invitation, username string, mailSent *bool) (state.Result, *memberBody, error) {
	i.CreatedAt, i.ExpiresAt, i.By = c.Now.UnixMilli(), invitationEnd(c), Actor(c, opManageMembers)
	answer := &memberBody{UserID: i.UserID, Username: username, Role: i.Role, CreatedAt: web.FormatTime(i.CreatedAt), Status: "invited", MailSent: mailSent}
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return state.Result{}, nil, err
	}
	res, err := c.Propose(state.Invite{
		Invitation: i, Audit: []state.AuditEvent{invitationEvent(c, "invitation.created", &i)}, Idempotency: record,
	})
	return res, answer, err
}

// InvitationSubject returns the subject of an invitation's audit events.
func InvitationSubject(i *state.Invitation) (kind, id string) {
	if i.Email != "" {
		return replica.KindEmail, i.Email
	}
	return replica.KindUser, i.UserID
}

func invitationEvent(c *edge.Call, name string, i *state.Invitation) state.AuditEvent {
	kind, id := InvitationSubject(i)
	return c.Event(name, i.OrganizationID, kind, id, "role", i.Role)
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
func isOpen(from replica.State, i *state.Invitation, now time.Time) (bool, error) {
	sender, err := from.User(i.By.UserID)
	return i.Open(sender, now.UnixMilli()), err
}

// senderEmail returns the verified address of the user who has sent an invitation, or "". sender is nil for a key: whoever holds a
// key must not be able to invite in the name of its creator.
func senderEmail(sender *state.User) string {
	if sender == nil || !sender.EmailVerified {
		return ""
	}
	return sender.Email
}

// endedReason returns why an invitation that has not expired has ended, or "" if it is open.
// sender and member are those of the user who has sent it, or nil.
func endedReason(from replica.State, i *state.Invitation, sender *state.User, member *state.Membership, now time.Time) (string, error) {
	switch {
	case sender != nil && sender.DeletedAt != 0: // it comes first, because the deletion has erased the password's version
		return "sender_deleted", nil
	case i.KeyRotated:
		return "key_rotated", nil
	case !i.Open(sender, now.UnixMilli()):
		return "password_changed", nil
	case i.By.Operator, userMayStillInvite(i, sender, member):
		return "", nil
	}
	if may, err := keyMayStillInvite(from, i, now); may || err != nil {
		return "", err
	}
	return "sender_not_allowed", nil
}

// userMayStillInvite and keyMayStillInvite ask what the state machine asks about the sender when an invitation is accepted.
func userMayStillInvite(i *state.Invitation, sender *state.User, member *state.Membership) bool {
	if sender == nil || sender.DisabledAt != 0 || member == nil {
		return false
	}
	return slices.Contains(i.By.Roles, member.Role) && (i.Role != state.RoleOwner || member.Role == state.RoleOwner)
}

func keyMayStillInvite(from replica.State, i *state.Invitation, now time.Time) (bool, error) {
	if i.By.KeyID == "" {
		return false, nil
	}
	key, err := from.Key(i.By.KeyID)
	if err != nil || key == nil {
		return false, err
	}
	if err := NewKeyStates(from, now).Apply(key); err != nil {
		return false, err
	}
	if key.State(now.UnixMilli()) != state.KeyEnabled || !state.ScopeCovers(key.Scopes, i.By.Scopes) {
		return false, nil
	}
	return i.Role != state.RoleAdmin || (state.ScopeAllows(key.Scopes, "*") && key.Bounds().Networks == ""), nil
}

// IncludesEnded reads the parameter include_ended.
func IncludesEnded(query func(name string) string) (bool, error) {
	switch query("include_ended") {
	case "", "false":
		return false, nil
	case "true":
		return true, nil
	}
	return false, web.Invalid("include_ended", "must be true or false")
}

func (s *Service) handleListInvitations(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadMembers, c.Param(0))
	if err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	withEnded, err := IncludesEnded(c.Query)
	if err != nil {
		return err
	}
	found, err := s.cfg.State.InvitationsTo(a.org.ID, after, limit+1)
	if err != nil {
		return err
	}
	next := ""
	if len(found) > limit {
		found, next = found[:limit], found[limit-1].Invitee()
	}
	return s.writeInvitations(c, found, next, withEnded)
}

// handleOwnInvitations lists at most one invitation from each organization: the one that accepting would use.
func (s *Service) handleOwnInvitations(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	invitees, err := s.inviteesOf(c)
	if err != nil {
		return err
	}
	var organizations []string
	for _, id := range invitees {
		found, err := s.cfg.State.InvitationsOf(id, after, limit+1)
		if err != nil {
			return err
		}
		for _, i := range found {
			organizations = append(organizations, i.OrganizationID)
		}
	}
	slices.Sort(organizations)
	organizations = slices.Compact(organizations)
	next := ""
	if len(organizations) > limit {
		organizations, next = organizations[:limit], organizations[limit-1]
	}
	var newest []state.Invitation
	for _, org := range organizations {
		open, err := s.openInvitations(c, org, invitees...)
		if err != nil {
			return err
		}
		member, err := s.cfg.State.Membership(org, c.Principal.UserID) // the sender of an invitation by address could not know
		if err != nil {
			return err
		}
		if len(open) > 0 && member == nil {
			open[0].UserID = c.Principal.UserID
			newest = append(newest, open[0])
		}
	}
	return s.writeInvitations(c, newest, next, false)
}

// writeInvitations answers with a page. Invitations that are over make the page shorter.
func (s *Service) writeInvitations(c *edge.Call, found []state.Invitation, next string, withEnded bool) error {
	list, err := ShowInvitations(s.cfg.State, found, c.Now, withEnded)
	if err != nil {
		return err
	}
	return c.WritePage(list, next)
}

// ShowInvitations returns those of the invitations that are open. withEnded adds those that have ended, until they expire.
func ShowInvitations(from replica.State, found []state.Invitation, now time.Time, withEnded bool) ([]InvitationBody, error) {
	list := []InvitationBody{}
	for _, i := range found {
		org, err := from.Organization(i.OrganizationID)
		if err != nil {
			return nil, err
		}
		user := new(state.User) // an invitation by address says nothing about accounts
		if i.UserID != "" {
			if user, err = from.User(i.UserID); err != nil {
				return nil, err
			}
		}
		deleted := org == nil || org.DeletedAt != 0 || user == nil || user.DeletedAt != 0
		if deleted || i.ExpiresAt <= now.UnixMilli() {
			continue
		}
		sender, err := from.User(i.By.UserID)
		if err != nil {
			return nil, err
		}
		membership, err := from.Membership(org.ID, i.By.UserID)
		if err != nil {
			return nil, err
		}
		reason, err := endedReason(from, &i, sender, membership, now)
		if err != nil {
			return nil, err
		}
		if membership == nil { // the organization must not learn a former member's later address
			sender = nil
		}
		if reason == "" || withEnded {
			list = append(list, InvitationBody{
				OrganizationID: org.ID, OrganizationName: org.Name, UserID: i.UserID, Username: user.Username, Email: web.TextOrNull(i.Email),
				Role: i.Role, CreatedAt: web.FormatTime(i.CreatedAt), ExpiresAt: web.FormatTime(i.ExpiresAt),
				SenderEmail: web.TextOrNull(senderEmail(sender)), EndedReason: web.TextOrNull(reason),
			})
		}
	}
	return list, nil
}

// inviteesOf returns the ids under which invitations wait for the signed-in user.
func (s *Service) inviteesOf(c *edge.Call) ([]string, error) {
	user, err := s.cfg.State.User(c.Principal.UserID)
	if err != nil || user == nil {
		return nil, err
	}
	return user.Invitees(), nil
}

// openInvitations returns an organization's open invitations for these invitees, the newest first.
func (s *Service) openInvitations(c *edge.Call, organizationID string, invitees ...string) (list []state.Invitation, err error) {
	for _, id := range invitees {
		if !web.PlainID(organizationID) || !web.PlainID(id) {
			continue
		}
		i, err := s.cfg.State.Invitation(organizationID, id)
		if err != nil {
			return nil, err
		}
		if i == nil {
			continue
		}
		open, err := isOpen(s.cfg.State, i, c.Now)
		if err != nil {
			return nil, err
		}
		if open {
			list = append(list, *i)
		}
	}
	slices.SortStableFunc(list, func(a, b state.Invitation) int { return cmp.Compare(b.CreatedAt, a.CreatedAt) })
	return list, nil
}

// ownInvitations returns the signed-in user's open invitations to the organization in the path, the newest first, or a 404.
func (s *Service) ownInvitations(c *edge.Call) ([]state.Invitation, error) {
	// Another node may just have made an invitation, or verified the address.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	invitees, err := s.inviteesOf(c)
	if err != nil {
		return nil, err
	}
	open, err := s.openInvitations(c, c.Param(0), invitees...)
	if err == nil && len(open) == 0 {
		return nil, web.NewProblem(http.StatusNotFound, state.CodeNotFound,
			"you have no open invitation to this organization; it may have expired, been withdrawn, or ended with its sender's password or key; ask for a new one")
	}
	return open, err
}

func (s *Service) handleAcceptInvitation(c *edge.Call) error {
	open, err := s.ownInvitations(c)
	if err != nil {
		return err
	}
	i := &open[0]
	if disabled, err := replica.OrganizationDisabled(s.cfg.State, i.OrganizationID); disabled || err != nil {
		return cmp.Or(err, errDisabled())
	}
	m := state.Membership{OrganizationID: i.OrganizationID, UserID: c.Principal.UserID, Role: i.Role, CreatedAt: c.Now.UnixMilli()}
	event := c.Event("member.added", m.OrganizationID, replica.KindUser, m.UserID, "role", m.Role, "invited_by", i.By.UserID+i.By.KeyID)
	_, err = c.Propose(state.AcceptInvitation{Membership: m, ByAddress: i.Email != "", Audit: []state.AuditEvent{event}})
	if replica.RefusedWith(err, state.CodeForbidden) {
		return web.NewProblem(http.StatusConflict, "conflict",
			"the sender can no longer give the role, or the user has left the organization since; ask for a new invitation")
	}
	if err != nil {
		return err
	}
	return s.writeMember(c, http.StatusOK, &m)
}

func (s *Service) handleRefuseInvitation(c *edge.Call) error {
	open, err := s.ownInvitations(c)
	if err != nil {
		return err
	}
	for _, i := range open {
		// Otherwise a stranger could learn these things by inviting the user.
		event := invitationEvent(c, "invitation.refused", &i)
		event.IP, event.UserAgent = "", ""
		if i.Email != "" {
			event.ActorType, event.ActorID = replica.KindAnonymous, ""
		}
		if err := s.endInvitation(c, &i, event); err != nil {
			return err
		}
	}
	return c.NoContent()
}

func (s *Service) handleWithdrawInvitation(c *edge.Call) error {
	a, err := s.Allow(c, opManageMembers, c.Param(0))
	if err != nil {
		return err
	}
	invitee, err := url.PathUnescape(c.Param(1))
	if err != nil {
		return web.NewProblem(http.StatusBadRequest, "invalid_path", "the address must be percent-encoded; write %25 for a percent sign")
	}
	if email, ok := web.NormalEmail(invitee); ok {
		invitee = state.AddressID(email)
	}
	// Another node may just have made or replaced it.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	open, err := s.openInvitations(c, a.org.ID, invitee)
	if err != nil {
		return err
	}
	if len(open) == 0 {
		return web.NotFound()
	}
	i := &open[0]
	if err := mayGive(c, a, i.Role); err != nil {
		return err
	}
	if err := s.endInvitation(c, i, invitationEvent(c, "invitation.withdrawn", i)); err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Service) endInvitation(c *edge.Call, i *state.Invitation, event state.AuditEvent) error {
	_, err := c.Propose(state.EndInvitation{
		OrganizationID: i.OrganizationID, UserID: i.Invitee(), Actor: Actor(c, opManageMembers), Audit: []state.AuditEvent{event},
	})
	return err
}
