package account

import (
	"errors"
	"net/http"
	"time"

	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// userBody is a user as clients see it.
type userBody struct {
	ID        string `json:"id"`
	Username  string `json:"username"`
	Email     string `json:"email"`
	CreatedAt string `json:"created_at"`
}

func newUserBody(u *state.User) *userBody {
	return &userBody{ID: u.ID, Username: u.Username, Email: u.Email, CreatedAt: web.FormatTime(u.CreatedAt)}
}

// TokensBody is an access token and a refresh token, as the API returns them. Times are RFC 3339 in UTC.
type TokensBody struct {
	Token            string `json:"token"`
	TokenType        string `json:"token_type"`
	ExpiresAt        string `json:"expires_at"`
	RefreshToken     string `json:"refresh_token"`
	RefreshExpiresAt string `json:"refresh_expires_at"`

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
	username, email, wrong := CheckNames(req.Username, req.Email)
	if detail := password.Problem(req.Password, username, email); detail != "" {
		wrong = append(wrong, web.FieldError{Field: "password", Detail: detail})
	}
	if err := web.InvalidFields(wrong); err != nil {
		return err
	}
	once, err := s.idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	holder, err := s.state.UserByName(username)
	if err != nil {
		return err
	}
	// Refuse a taken name before the expensive hash. The state machine checks again. A repeated answer holds tokens, so it
	// would skip a second factor.
	if !once.Active || holder != nil && holder.FactorAt != 0 {
		if err := s.checkTaken(username, email); err != nil {
			return err
		}
	}
	if err := s.CheckLegacyEmail(email); err != nil {
		return err
	}
	hash, err := s.hash(c, req.Password)
	if err != nil {
		return err
	}
	at := c.Now.UnixMilli()
	user := state.User{
		ID: web.NewID(web.IDUser, c.Now), Username: username, Email: email, PasswordHash: hash, CreatedAt: at, PersonalOrg: web.NewID(web.IDOrganization, c.Now),
	}
	org := state.Organization{ID: user.PersonalOrg, Name: username, Personal: true, CreatedAt: at, CreatedBy: user.ID}
	session, pair, err := s.NewSession(c, user.ID, org.ID)
	if err != nil {
		return err
	}
	answer := registerResponse{newAccount{newUserBody(&user), organization.NewBody(&org, state.RoleOwner)}, *pair}
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	res, err := s.cluster.Propose(ctx, state.RegisterUser{
		User: user, Organization: org, Session: session, Idempotency: record,
		Audit: cluster.InOrder(
			cluster.ByUser(user.ID, c.Event("user.registered", org.ID, cluster.KindUser, user.ID)),
			cluster.ByUser(user.ID, c.Event("organization.created", org.ID, cluster.KindOrganization, org.ID)),
			cluster.ByUser(user.ID, c.Event("session.created", org.ID, cluster.KindSession, session.ID)),
		),
	})
	if err != nil {
		return err
	}
	if !cookies {
		return once.Answer(res, http.StatusCreated, answer)
	}
	if res.Replay != nil {
		if answer, err = s.firstRegistration(&once, res.Replay); err != nil {
			return err
		}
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

// firstRegistration returns the stored response of a registration that is repeated, with the fields that its JSON leaves out.
func (s *Service) firstRegistration(once *idempotency.Once, stored *state.Idempotency) (first registerResponse, err error) {
	if err := once.Replay(stored, &first); err != nil {
		return first, err
	}
	keys, err := s.credentials.Secrets()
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

// checkTaken refuses early what the state machine would refuse in the end.
func (s *Service) checkTaken(username, email string) error {
	u, err := s.state.UserByName(username)
	if err != nil {
		return err
	}
	was, err := s.state.WasUsername(username)
	if err != nil {
		return err
	}
	if u != nil || was {
		return &state.Refusal{Code: state.CodeUsernameTaken}
	}
	if u, err = s.state.UserByEmail(email); err != nil {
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
func (s *Service) NewSession(c *edge.Call, userID, personalOrg string) (state.Session, *TokensBody, error) {
	return s.newSession(c, userID, personalOrg, state.RoleOwner)
}

func (s *Service) newSession(c *edge.Call, userID, organizationID, role string) (state.Session, *TokensBody, error) {
	keys, err := s.credentials.Secrets()
	if err != nil {
		return state.Session{}, nil, err
	}
	at := c.Now.UnixMilli()
	session := state.Session{
		ID: web.NewID(web.IDSession, c.Now), UserID: userID, CreatedAt: at, RefreshedAt: at, ExpiresAt: s.refreshExpiry(c, at),
		UserAgent: c.UserAgent(), Address: c.ClientIP,
	}
	refresh, err := keys.First(session.ID)
	if err != nil {
		return session, nil, err
	}
	session.RefreshHash = refresh.Hash()
	token, expires, err := s.credentials.Tokens().IssueUntil(userID, session.ID, organizationID, role, c.Now, s.cfg.Auth.SessionDeadline(at))
	if err != nil {
		return session, nil, err
	}
	pair := newTokensBody(token, expires, refresh.Text(), session.ExpiresAt)
	pair.Session = session.ID
	return session, pair, nil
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
