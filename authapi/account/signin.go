package account

import (
	"net/http"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// accountName names the account of a sign-in or of a forgotten password.
type accountName struct {
	Username string `json:"username"`
	Email    string `json:"email"` // another name for Username, which may be an address too
}

type loginRequest struct {
	accountName
	Password string `json:"password"`
	// NewPassword takes the place of a one-time password.
	NewPassword string `json:"new_password"`
	// Code is a code of the second factor, or a recovery code.
	Code string `json:"code"`
	// OrganizationID is the organization that the tokens speak for; "" for the personal one.
	OrganizationID string `json:"organization_id"`
}

// errInvalidCredentials is one answer for every way in which a sign-in can fail.
func errInvalidCredentials() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "invalid_credentials", "user name or password is wrong")
}

// name returns the user name or e-mail address in the request, or what is wrong with it.
func (r *accountName) name() (string, []web.FieldError) {
	switch {
	case r.Username != "" && r.Email != "":
		return "", []web.FieldError{{Field: "username", Detail: "must not be given together with email"}, {Field: "email", Detail: "must not be given together with username"}}
	case r.Username == "" && r.Email == "":
		return "", []web.FieldError{{Field: "username", Detail: "is required unless email is given"}, {Field: "email", Detail: "is required unless username is given"}}
	}
	return r.Username + r.Email, nil
}

// MayUsePasswords returns a 403 if users sign in only through providers.
func (s *Service) MayUsePasswords() error {
	if s.cfg.Auth.NoPasswords {
		return web.NewProblem(http.StatusForbidden, "passwords_disabled", "passwords are turned off here (auth.passwords); users sign in through a provider").
			CausedBy(web.NewSetting("auth.passwords", false))
	}
	return nil
}

func (s *Service) handleLogin(c *edge.Call) error {
	if err := s.MayUsePasswords(); err != nil {
		return err
	}
	var req loginRequest
	cookies, err := c.Browser().WantsCookies()
	if err != nil {
		return err
	}
	if err := c.Decode(&req); err != nil {
		return err
	}
	name, missing := req.name()
	if req.Password == "" {
		missing = append(missing, web.FieldError{Field: "password", Detail: "is required"})
	}
	if err := web.InvalidFields(missing); err != nil {
		return err
	}
	// An account just created on another node must work here, and an unknown name must not take longer than a known one. So
	// every sign-in catches up. It needs the leader in any case.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	user, err := s.signInUser(name)
	if err != nil {
		return err
	}
	once, found, err := s.prove(c, name, user, req.Password)
	if err != nil {
		return err
	}
	// A wrong organization or new password must not use up a code or a one-time password.
	session, pair, err := s.SessionFor(c, user, req.OrganizationID)
	if err != nil {
		return err
	}
	if err := req.checkNewPassword(user, once); err != nil {
		return err
	}
	guesses := signInGuesses(user)
	if once.isResetCode() {
		guesses = resetGuesses(user)
	}
	if err := s.spendCode(c, user, "code", req.Code, guesses); err != nil {
		return err
	}
	hash, stays, err := s.replaceOneTime(c, user, once, req)
	if err != nil {
		return err
	}
	if once == "" {
		hash = s.renewHash(c, user, hash, req.Password, found)
	}
	_, err = c.Propose(state.StartSession{Replaced: Replaced(c, user), FactorAt: user.FactorAt, ByPassword: &state.CreateSession{
		Session: session, MaxSessions: s.cfg.Auth.MaxSessions, PasswordHash: hash,
		Audit: Created(c, user, &session),
	}})
	if replica.RefusedWith(err, state.CodeNotFound) {
		// Disabled, deleted, or given another password or second factor while the sign-in was being checked.
		signInFailed(c, user)
		return errInvalidCredentials()
	}
	if err != nil {
		return err
	}
	pair.Stays = stays
	return s.WritePair(c, pair, session.ID, cookies)
}

// prove checks the secret of a sign-in. If the secret must be replaced, once is its kind.
func (s *Service) prove(c *edge.Call, name string, user *state.User, secret string) (once oneTime, found password.Match, err error) {
	// The limits on guesses do not stop a valid code: its user has often just used them up. A wrong code counts as a wrong password.
	if kind, err := s.resetCodeKind(user, secret, c.Now); kind != "" || err != nil {
		return kind, password.NoMatch, err
	}
	hash, isOneTime := "", false
	if user != nil {
		hash, isOneTime = password.Of(user, c.Now)
	}
	if isOneTime {
		once = oneTimePassword
	}
	// Guesses count by the name as typed. Counting by account would reveal that a name and an address belong together.
	found, err = s.confirm(c, guardedName(name), user, hash, secret)
	return once, found, err
}

// signInFailed audits a failed sign-in. user is nil if no account has the name. The typed name is not recorded, because it is
// too often a password.
func signInFailed(c *edge.Call, user *state.User) {
	what := web.Concern{Kind: replica.KindUser}
	if user != nil {
		what.Organization, what.ID = user.PersonalOrg, user.ID
	}
	c.Note(replica.SessionFailed, what)
}

// checkNewPassword returns what is wrong with the request's new password. once is the result of [Service.prove].
func (r *loginRequest) checkNewPassword(user *state.User, once oneTime) error {
	switch {
	case once == "" && r.NewPassword == "":
		return nil
	case once == "":
		return web.Invalid("new_password", "is only for signing in with a one-time password or a reset code")
	case r.NewPassword == "":
		return web.NewProblem(http.StatusForbidden, "password_change_required", "this is a one-time password: choose a new password, and sign in with both")
	}
	if detail := password.Problem(r.NewPassword, user.Username, user.Email); detail != "" {
		return web.Invalid("new_password", detail)
	}
	if password.Normalize(r.NewPassword) == password.Normalize(r.Password) {
		return web.Invalid("new_password", "must not be the one-time password")
	}
	return nil
}

// replaceOneTime replaces a correct one-time password with the request's new password and returns the new hash. For an ordinary
// password it returns the stored hash. stays is set after a reset.
func (s *Service) replaceOneTime(c *edge.Call, user *state.User, once oneTime, req loginRequest) (hash string, stays *StandingAccess, err error) {
	if once == "" {
		return user.PasswordHash, nil, nil
	}
	if hash, err = s.hash(c, req.NewPassword); err != nil {
		return "", nil, err
	}
	set := state.SetPassword{
		UserID: user.ID, OldHash: user.PasswordHash, NewHash: hash, At: c.Now.UnixMilli(),
		Audit: []state.AuditEvent{replica.ByUser(user.ID, c.Event("user.password_changed", user.PersonalOrg, replica.KindUser, user.ID, "replaced", string(once)))},
	}
	ctx, cancel := c.Context()
	defer cancel()
	if once.isResetCode() {
		stays, err = s.resetPassword(ctx, c, user, once, set)
	} else {
		_, err = s.cfg.Cluster.Propose(ctx, set)
	}
	if replica.RefusedWith(err, state.CodeNotFound) || replica.RefusedWith(err, state.CodeConflict) {
		// Used by another request, replaced, or the account is gone or disabled.
		signInFailed(c, user)
		return "", nil, errInvalidCredentials()
	}
	if err == nil {
		s.reportNewPassword(c, user, once)
	}
	return hash, stays, err
}

// renewHash replaces an outdated hash by compare-and-set, without ending sessions, and returns the account's hash afterwards.
// If that fails, the sign-in continues with the old hash.
func (s *Service) renewHash(c *edge.Call, user *state.User, hash, secret string, found password.Match) string {
	if !s.cfg.Passwords.Outdated(hash, found) {
		return hash
	}
	renewed, err := s.hash(c, secret)
	if err != nil {
		return hash
	}
	if _, err := c.Propose(state.ReplacePassword{UserID: user.ID, OldHash: hash, NewHash: renewed}); err != nil {
		// The change may have been applied despite the error, or another sign-in may have renewed the hash first.
		if now, err := s.cfg.State.User(user.ID); err == nil && now != nil && now.PasswordHash != hash {
			if now.PasswordHash == renewed {
				return renewed
			}
			if ok, err := s.check(c, now.PasswordHash, secret); err == nil && ok != password.NoMatch && now.PasswordHash != "" {
				return now.PasswordHash
			}
		}
		return hash
	}
	return renewed
}

// cookieBody is the answer if the tokens are sent as cookies.
type cookieBody struct {
	ExpiresAt        string `json:"expires_at"`
	RefreshExpiresAt string `json:"refresh_expires_at"`
	CSRFToken        string `json:"csrf_token"`

	Stays *StandingAccess `json:"standing_access,omitempty"`
}

// WritePair answers a sign-in or refresh with the tokens, or with cookies if the request asked for them.
func (s *Service) WritePair(c *edge.Call, pair *TokensBody, sessionID string, cookies bool) error {
	if !cookies {
		return c.WriteJSON(http.StatusOK, pair)
	}
	body, err := setCookies(c, pair, sessionID)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, body)
}

// setCookies puts the tokens into cookies, and returns what the response has in their place.
func setCookies(c *edge.Call, pair *TokensBody, sessionID string) (cookieBody, error) {
	csrf, err := c.Browser().SetSession(sessionID, pair.Token, pair.RefreshToken, pair.expires, pair.refreshExpires)
	return cookieBody{ExpiresAt: pair.ExpiresAt, RefreshExpiresAt: pair.RefreshExpiresAt, CSRFToken: csrf, Stays: pair.Stays}, err
}

// reauthenticationAge is how long a sign-in can stand in for a password. It is long enough to read a confirmation, and too
// short for a page that was left open.
const reauthenticationAge = 10 * time.Minute

// OwnAccount returns the account of the signed-in user. It catches up first, because another node may have just changed the
// password.
func (s *Service) OwnAccount(c *edge.Call) (*state.User, error) {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	user, err := s.cfg.State.User(c.Principal.UserID)
	if err != nil {
		return nil, err
	}
	if user == nil || user.DeletedAt != 0 {
		return nil, SessionEnded()
	}
	return user, nil
}

// Reauthenticate checks that the request comes from the user, not from a thief of the session's token. It checks the password
// or, if the account has no usable password, the age of the session. For an account with a one-time password, either proof is
// accepted.
func (s *Service) Reauthenticate(c *edge.Call, user *state.User, secret string) error {
	hash, once := password.Of(user, c.Now)
	if hash == "" || s.cfg.Auth.NoPasswords || once && secret == "" {
		session, err := s.cfg.State.Session(c.Principal.SessionID)
		if err != nil {
			return err
		}
		if session == nil || c.Now.UnixMilli()-session.CreatedAt > reauthenticationAge.Milliseconds() {
			return web.NewProblem(http.StatusForbidden, "reauthentication_required", "sign in again: this requires a sign-in within the last ten minutes")
		}
		return nil
	}
	if secret == "" {
		return web.Invalid("password", "is required")
	}
	_, err := s.confirm(c, user.ID, user, hash, secret)
	return err
}

// confirm checks a password against hash, within the limits on guesses for the name guarded. Only a wrong password counts as a
// guess; it is audited and returned as a 401. For an unknown account user is nil and hash is empty, and the check takes as long
// as any other that fails.
func (s *Service) confirm(c *edge.Call, guarded string, user *state.User, hash, secret string) (password.Match, error) {
	attempt := s.passwordAttempt(c.Settings, c.Client.Addr, guarded, user)
	if err := c.Guard(attempt, user); err != nil {
		return password.NoMatch, err
	}
	found, err := s.check(c, hash, secret)
	if err == nil && found == password.NoMatch {
		attempt.Fail()
		signInFailed(c, user)
		return found, errInvalidCredentials()
	}
	attempt.Refund()
	return found, err
}

// hash returns the hash of a new password. Hashes run at a low priority, and take seconds on a busy machine. So the wait for a
// worker has its own deadline, and callers start the deadline of their change afterwards. With one deadline for both, a node
// would compute the hash and then refuse the request for lack of time.
func (s *Service) hash(c *edge.Call, secret string) (string, error) {
	ctx, cancel := c.Context()
	defer cancel()
	return s.cfg.Passwords.Hash(ctx, secret)
}

// check compares a password with a hash. It has its own deadline, for the same reason as [Service.hash].
func (s *Service) check(c *edge.Call, hash, secret string) (password.Match, error) {
	ctx, cancel := c.Context()
	defer cancel()
	return s.cfg.Passwords.Check(ctx, hash, secret)
}
