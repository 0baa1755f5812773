package account

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// userBody is a user as clients see it.
type userBody struct {
	ID              string `json:"id"`
	Username        string `json:"username"`
	Email           string `json:"email"`
	EmailVerified   bool   `json:"email_verified"`
	MustVerifyEmail bool   `json:"must_verify_email"`
	CreatedAt       string `json:"created_at"`
}

func (s *Service) newUserBody(u *state.User) *userBody {
	return &userBody{
		ID: u.ID, Username: u.Username, Email: u.Email, EmailVerified: u.EmailVerified, MustVerifyEmail: s.cfg.Auth.MustVerify(u),
		CreatedAt: web.FormatTime(u.CreatedAt),
	}
}

// TokensBody is an access token and a refresh token, as the API returns them. Times are RFC 3339 in UTC.
type TokensBody struct {
	Token            string `json:"token"`
	TokenType        string `json:"token_type"`
	ExpiresAt        string `json:"expires_at"`
	RefreshToken     string `json:"refresh_token"`
	RefreshExpiresAt string `json:"refresh_expires_at"`
	// Stays is set only by a sign-in with a reset code.
	Stays *StandingAccess `json:"standing_access,omitempty"`

	expires, refreshExpires int64  // the same, Unix milliseconds
	Session                 string `json:"-"` // its id
}

type registerRequest struct {
	Username string `json:"username"`
	Email    string `json:"email"`
	Password string `json:"password"`
}

// newAccount is the part of a registration's response that has no secret.
type newAccount struct {
	User         *userBody          `json:"user"`
	Organization *organization.Body `json:"organization"`
	MailSent     *bool              `json:"mail_sent,omitempty"` // nil if no mail was due
}

type registerResponse struct {
	newAccount
	TokensBody
}

// SetRegistrationClosed closes or opens registration while the server runs.
func (s *Service) SetRegistrationClosed(closed bool) { s.registrationClosed.Store(closed) }

// MayRegister returns a 403 if people cannot create their own accounts.
func (s *Service) MayRegister() error {
	if s.registrationClosed.Load() {
		return web.NewProblem(http.StatusForbidden, "registration_closed", "registration is closed; ask the operators of this service for an account").
			CausedBy(web.NewSetting("auth.registration", "closed"))
	}
	return nil
}

func (s *Service) handleRegister(c *edge.Call) error {
	// This comes first, so that the answer reveals no taken name and repeats no earlier registration.
	if err := s.MayRegister(); err != nil {
		return err
	}
	if err := s.MayUsePasswords(); err != nil {
		return err
	}
	cookies, err := c.Browser().WantsCookies()
	if err != nil {
		return err
	}
	var req registerRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	username, email, err := req.check()
	if err != nil {
		return err
	}
	once, err := s.cfg.Idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	if !once.Active { // refuse a taken name before the expensive hash; the state machine checks again
		if err := s.checkTaken(username, email); err != nil {
			return s.pointToReset(err)
		}
	}
	if err := s.CheckLegacyEmail(email); err != nil {
		return s.pointToReset(err)
	}
	user := s.NewUser(c, email, false)
	if user.PasswordHash, err = s.hash(c, req.Password); err != nil {
		return err
	}
	var answer registerResponse
	register := func(name string) (err error) {
		user.Username = name
		answer, err = s.register(c, &once, &user)
		return err
	}
	if username == "" {
		err = WithFreeName("", email, register)
	} else {
		err = register(username)
	}
	if err != nil {
		return s.pointToReset(err)
	}
	if !cookies {
		return c.WriteJSON(http.StatusCreated, answer)
	}
	body, err := setCookies(c, &answer.TokensBody, answer.Session)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusCreated, struct {
		newAccount
		cookieBody
	}{answer.newAccount, body})
}

// check returns the normal forms of the request's names, or its mistakes. username is "" if the request has none.
func (r *registerRequest) check() (username, email string, err error) {
	username, email, wrong := CheckNames(r.Username, r.Email)
	if r.Username == "" {
		wrong = slices.DeleteFunc(wrong, func(e web.FieldError) bool { return e.Field == "username" })
	}
	if detail := password.Problem(r.Password, username, email); detail != "" {
		wrong = append(wrong, web.FieldError{Field: "password", Detail: detail})
	}
	return username, email, web.InvalidFields(wrong)
}

// register proposes a user with a first session, and returns the response. If the request is repeated, that is the first response.
func (s *Service) register(c *edge.Call, once *idempotency.Once, user *state.User) (registerResponse, error) {
	org := state.Organization{ID: user.PersonalOrg, Name: user.Username, Personal: true, CreatedAt: user.CreatedAt, CreatedBy: user.ID}
	session, pair, err := s.NewSession(c, user)
	if err != nil {
		return registerResponse{}, err
	}
	mail, err := s.reserveFirstCode(c, user)
	if err != nil {
		return registerResponse{}, err
	}
	defer mail.Release()
	answer := registerResponse{newAccount{s.newUserBody(user), organization.NewBody(&org, state.RoleOwner), mail.Expected()}, *pair}
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return answer, err
	}
	res, err := c.Propose(state.RegisterUser{
		User: *user, Organization: org, Session: session, Idempotency: record,
		Audit: replica.InOrder(
			replica.ByUser(user.ID, c.Event("user.registered", org.ID, replica.KindUser, user.ID)),
			replica.ByUser(user.ID, c.Event("organization.created", org.ID, replica.KindOrganization, org.ID)),
			replica.ByUser(user.ID, c.Event("session.created", org.ID, replica.KindSession, session.ID)),
		),
	})
	if err != nil {
		return answer, err
	}
	if res.Replay != nil {
		return s.firstRegistration(once, res.Replay)
	}
	answer.MailSent = mail.Send()
	return answer, nil
}

// firstRegistration returns the stored response of a registration that is repeated, with the fields that its JSON leaves out.
func (s *Service) firstRegistration(once *idempotency.Once, stored *state.Idempotency) (first registerResponse, err error) {
	if err := once.Replay(stored, &first); err != nil {
		return first, err
	}
	user, err := s.cfg.State.User(first.User.ID)
	if err != nil {
		return first, err
	}
	if user != nil && user.FactorAt != 0 { // the response holds tokens, so it would skip the second factor
		return first, &state.Refusal{Code: state.CodeUsernameTaken}
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return first, err
	}
	refresh, ok := keys.Parse(first.RefreshToken)
	if !ok {
		return first, errRefreshToken()
	}
	expires, err1 := time.Parse(time.RFC3339, first.ExpiresAt)
	refreshExpires, err2 := time.Parse(time.RFC3339, first.RefreshExpiresAt)
	first.Session, first.expires, first.refreshExpires = refresh.SessionID(), expires.UnixMilli(), refreshExpires.UnixMilli()
	return first, errors.Join(err1, err2)
}

// checkTaken refuses early what the state machine would refuse in the end. No account has the user name "".
func (s *Service) checkTaken(username, email string) error {
	u, err := s.cfg.State.UserByName(username)
	if err != nil {
		return err
	}
	was, err := s.cfg.State.WasUsername(username)
	if err != nil {
		return err
	}
	if u != nil || was {
		return &state.Refusal{Code: state.CodeUsernameTaken}
	}
	if u, err = s.cfg.State.UserByEmail(email); err != nil {
		return err
	}
	if u != nil {
		return &state.Refusal{Code: state.CodeEmailTaken}
	}
	return nil
}

// CheckNames returns the normal forms of the user name and the e-mail address of a new account, and their mistakes.
func CheckNames(name, address string) (username, email string, wrong []web.FieldError) {
	username, ok := web.NormalUsername(name)
	if !ok {
		wrong = append(wrong, web.FieldError{Field: "username", Detail: "must be 3 to 32 letters, digits, dots, underscores or hyphens"})
	}
	if email, ok = web.NormalEmail(address); !ok {
		wrong = append(wrong, web.FieldError{Field: "email", Detail: "must be an e-mail address"})
	}
	return username, email, wrong
}

// NewSession returns a new session in a user's personal organization, with its tokens. They are not valid until the caller has proposed
// the session.
func (s *Service) NewSession(c *edge.Call, user *state.User) (state.Session, *TokensBody, error) {
	return s.newSession(c, user, user.PersonalOrg, state.RoleOwner)
}

func (s *Service) newSession(c *edge.Call, user *state.User, organizationID, role string) (state.Session, *TokensBody, error) {
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return state.Session{}, nil, err
	}
	at := c.Now.UnixMilli()
	session := state.Session{
		ID: web.NewID(web.IDSession, c.Now), UserID: user.ID, CreatedAt: at, RefreshedAt: at, ExpiresAt: s.refreshExpiry(c, at),
		UserAgent: c.UserAgent(), Address: c.ClientIP,
	}
	refresh, err := keys.First(session.ID)
	if err != nil {
		return session, nil, err
	}
	session.RefreshHash = refresh.Hash()
	token, expires, err := s.accessToken(c, user, &session, organizationID, role)
	if err != nil {
		return session, nil, err
	}
	pair := newTokensBody(token, expires, refresh.Text(), session.ExpiresAt)
	pair.Session = session.ID
	return session, pair, nil
}

// accessToken issues a token of a user's session, and returns when it expires.
func (s *Service) accessToken(c *edge.Call, user *state.User, session *state.Session, organizationID, role string) (string, int64, error) {
	disabled, err := replica.OrganizationDisabled(s.cfg.State, organizationID)
	if err != nil {
		return "", 0, err
	}
	return s.cfg.Credentials.Tokens().IssueFor(credential.Holder{
		UserID: user.ID, SessionID: session.ID, OrganizationID: organizationID, Role: role, Disabled: disabled,
		Deadline: s.cfg.Auth.SessionDeadline(session.CreatedAt), MustVerify: s.cfg.Auth.MustVerify(user),
	}, c.Now)
}

func newTokensBody(token string, expires int64, refresh string, refreshExpires int64) *TokensBody {
	return &TokensBody{
		Token: token, TokenType: "Bearer", ExpiresAt: web.FormatTime(expires), RefreshToken: refresh, RefreshExpiresAt: web.FormatTime(refreshExpires),
		expires: expires, refreshExpires: refreshExpires,
	}
}

// refreshExpiry returns when a refresh token issued now expires, for a session created at createdAt (both Unix milliseconds).
func (s *Service) refreshExpiry(c *edge.Call, createdAt int64) int64 {
	expires := c.Now.Add(s.cfg.Auth.RefreshTTL).UnixMilli()
	return min(expires, s.cfg.Auth.SessionDeadline(createdAt))
}
