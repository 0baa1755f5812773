package organization

import (
	"net/http"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// memberBody is a member as other members see it, without the user's present e-mail address.
type memberBody struct {
	UserID    string `json:"user_id"`
	Username  string `json:"username"`
	Role      string `json:"role"`
	CreatedAt string `json:"created_at"`
	Status    string `json:"status"` // "active", or "invited" until the user accepts

	InvitedEmail *string `json:"invited_email"` // nil unless the caller manages members
	// MailSent is set only in the response to an invitation for which a mail was due.
	MailSent *bool `json:"mail_sent,omitempty"`
}

func newMemberBody(m *state.Membership, username string) *memberBody {
	return &memberBody{UserID: m.UserID, Username: username, Role: m.Role, CreatedAt: web.FormatTime(m.CreatedAt), Status: "active"}
}

// userRequest names a user by exactly one of its fields.
type userRequest struct {
	Username string `json:"username"`
	UserID   string `json:"user_id"`
}

// field returns the name of the field that is set.
func (r userRequest) field() string {
	if r.UserID != "" {
		return "user_id"
	}
	return "username"
}

func (r userRequest) check(wrong []web.FieldError) []web.FieldError {
	switch {
	case r.Username == "" && r.UserID == "":
		return append(wrong, web.FieldError{Field: "username", Detail: "is required unless user_id is given"})
	case r.Username != "" && r.UserID != "":
		return append(wrong, web.FieldError{Field: "username", Detail: "must not be given together with user_id"})
	}
	return wrong
}

// userOf returns the user that a request names. Unknown, deleted, disabled and locked users all get the same 404. A locked
// account may be a stranger's, who would keep a role after correcting the address.
func (s *Service) userOf(r userRequest) (*state.User, error) {
	read := func() (*state.User, error) { return s.cfg.State.User(r.UserID) }
	if r.Username != "" {
		name, ok := web.NormalUsername(r.Username)
		if !ok {
			return nil, web.NoSuchUser()
		}
		read = func() (*state.User, error) { return s.cfg.State.UserByName(name) }
	} else if !web.PlainID(r.UserID) {
		return nil, web.NoSuchUser()
	}
	user, err := replica.Found(s.cfg.Cluster, read)
	if err != nil {
		return nil, err
	}
	if user == nil || user.DeletedAt != 0 || user.DisabledAt != 0 || s.cfg.Auth.MustVerify(user) {
		return nil, web.NoSuchUser()
	}
	return user, nil
}

// CheckRole adds a mistake to wrong if role is unknown.
func CheckRole(role string, wrong []web.FieldError) []web.FieldError {
	if slices.Contains(policy.RolesAll, role) {
		return wrong
	}
	return append(wrong, web.FieldError{Field: "role", Detail: "must be owner, admin, member or viewer"})
}

func (s *Service) handleListMembers(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadMembers, c.Param(0))
	if err != nil {
		return err
	}
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	members, err := s.cfg.State.MembersOf(a.org.ID, after, limit+1)
	if err != nil {
		return err
	}
	next := ""
	if len(members) > limit {
		members = members[:limit]
		next = members[limit-1].UserID
	}
	list := make([]*memberBody, 0, len(members))
	manages := s.managesMembers(c, a.org.ID)
	for i := range members {
		body, err := s.showMember(&members[i], manages)
		if err != nil {
			return err
		}
		list = append(list, body)
	}
	return c.WritePage(list, next)
}

// managesMembers reports whether the caller is an owner, an admin, or a key that may invite.
func (s *Service) managesMembers(c *edge.Call, organizationID string) bool {
	_, err := s.Allow(c, opManageMembers, organizationID)
	return err == nil
}

func (s *Service) showMember(m *state.Membership, withAddress bool) (*memberBody, error) {
	name, err := s.username(m.UserID)
	body := newMemberBody(m, name)
	if withAddress {
		body.InvitedEmail = web.TextOrNull(m.InvitedEmail)
	}
	return body, err
}

// username returns "" for a user that is gone.
func (s *Service) username(userID string) (string, error) {
	user, err := s.cfg.State.User(userID)
	if err != nil || user == nil {
		return "", err
	}
	return user.Username, nil
}

func (s *Service) handleGetMember(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	a, err := s.Allow(c, opReadMembers, c.Param(0))
	if err != nil {
		return err
	}
	m, err := s.memberOf(a, c.Param(1))
	if err != nil {
		return err
	}
	return s.writeMember(c, http.StatusOK, m)
}

// memberOf finds a member of an organization that the caller may look into.
func (s *Service) memberOf(a Access, userID string) (*state.Membership, error) {
	return replica.Existing(s.cfg.Cluster, userID, func(id string) (*state.Membership, error) { return s.cfg.State.Membership(a.org.ID, id) })
}

func (s *Service) writeMember(c *edge.Call, status int, m *state.Membership) error {
	body, err := s.showMember(m, s.managesMembers(c, m.OrganizationID))
	if err != nil {
		return err
	}
	return c.WriteJSON(status, body)
}

type addMemberRequest struct {
	userRequest
	Email string `json:"email"` // in place of a user
	Role  string `json:"role"`
}

// check returns the request's mistakes, and normalizes its address.
func (r *addMemberRequest) check() (wrong []web.FieldError) {
	email, valid := web.NormalEmail(r.Email)
	switch {
	case r.Email == "" && r.userRequest == (userRequest{}):
		wrong = []web.FieldError{{Field: "username", Detail: "is required unless user_id or email is given"}}
	case r.Email == "":
		wrong = r.userRequest.check(nil)
	case r.userRequest != (userRequest{}):
		wrong = []web.FieldError{{Field: "email", Detail: "must not be given together with " + r.field()}}
	case !valid:
		wrong = []web.FieldError{{Field: "email", Detail: "must be an e-mail address"}}
	default:
		r.Email = email
	}
	return CheckRole(r.Role, wrong)
}

func (s *Service) handleAddMember(c *edge.Call) error {
	a, err := s.Allow(c, opManageMembers, c.Param(0))
	if err != nil {
		return err
	}
	var req addMemberRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	if err := mayGive(c, a, req.Role); err != nil {
		return err
	}
	if err := web.InvalidFields(req.check()); err != nil {
		return err
	}
	once, err := s.cfg.Idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	if req.Email != "" {
		return s.inviteAddress(c, &once, a.org, req.Email, req.Role)
	}
	user, err := s.userOf(req.userRequest)
	if err != nil {
		return err
	}
	if s.cfg.Auth.Invites(a.org) {
		return s.inviteUser(c, &once, user, a.org.ID, req.Role)
	}
	m := state.Membership{OrganizationID: a.org.ID, UserID: user.ID, Role: req.Role, CreatedAt: c.Now.UnixMilli()}
	answer := newMemberBody(&m, user.Username)
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	res, err := c.Propose(state.AddMember{
		Membership: m, Actor: Actor(c, opManageMembers), Idempotency: record,
		Audit: []state.AuditEvent{c.Event("member.added", a.org.ID, replica.KindUser, user.ID, "role", m.Role)},
	})
	if err != nil {
		return err
	}
	return once.Respond(res, http.StatusCreated, answer)
}

type updateMemberRequest struct {
	Role string `json:"role"`
}

func (s *Service) handleUpdateMember(c *edge.Call) error {
	a, err := s.Allow(c, opManageMembers, c.Param(0))
	if err != nil {
		return err
	}
	m, err := s.memberOf(a, c.Param(1))
	if err != nil {
		return err
	}
	var req updateMemberRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	if err := mayGive(c, a, m.Role, req.Role); err != nil {
		return err
	}
	if err := web.InvalidFields(CheckRole(req.Role, nil)); err != nil {
		return err
	}
	_, err = c.Propose(state.UpdateMember{
		OrganizationID: a.org.ID, UserID: m.UserID, Role: req.Role, Actor: Actor(c, opManageMembers), At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event("member.updated", a.org.ID, replica.KindUser, m.UserID, "from", m.Role, "role", req.Role)},
	})
	if err != nil {
		return err
	}
	m.Role = req.Role
	return s.writeMember(c, http.StatusOK, m)
}

func (s *Service) handleRemoveMember(c *edge.Call) error {
	op := opManageMembers
	if c.Principal.Method == credential.MethodJWT && c.Param(1) == c.Principal.UserID {
		op = opLeave
	}
	a, err := s.Allow(c, op, c.Param(0))
	if err != nil {
		return err
	}
	m, err := s.memberOf(a, c.Param(1))
	if err != nil {
		return err
	}
	if err := mayGive(c, a, m.Role); err != nil {
		return err
	}
	_, err = c.Propose(state.RemoveMember{
		OrganizationID: a.org.ID, UserID: m.UserID, Actor: Actor(c, op), At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{c.Event("member.removed", a.org.ID, replica.KindUser, m.UserID, "role", m.Role)},
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}
