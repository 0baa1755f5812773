package account

import (
	"cmp"
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Reasons for which a session ends.
const (
	endLogout          = "logout"
	endLogoutAll       = "logout_all"
	EndRevoked         = "revoked"
	EndPasswordChanged = "password_changed"
	endTokenReused     = "token_reused"
	EndAccountDeleted  = "account_deleted"
	EndDisabled        = "disabled"
	endFactorChanged   = "second_factor_changed"
	endTooMany         = "too_many_sessions"
	EndCodeReused      = "code_reused"
)

func errRefreshToken() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "invalid_refresh_token", "the refresh token is not valid")
}

// SessionEnded returns the 401 for a session that has ended.
func SessionEnded() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "session_ended", "the session has ended; sign in again")
}

func errTokenReused() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "refresh_token_reused", "this refresh token was already used; the session has ended")
}

// handleRefresh spends a refresh token for a new pair. A token that this cluster did not make changes nothing. A genuine token
// that was spent longer ago than the grace period ends its session.
func (s *Service) handleRefresh(c *edge.Call) error {
	var req edge.RefreshRequest
	cookies, err := c.Browser().WantsCookies()
	if err != nil {
		return err
	}
	if cookies {
		err = c.DecodeOptional(&req)
	} else {
		err = c.Decode(&req)
	}
	if err != nil {
		return err
	}
	fromCookie := cookies && req.RefreshToken == ""
	if fromCookie {
		if req.RefreshToken = c.Browser().RefreshCookie(); req.RefreshToken == "" {
			return errRefreshToken()
		}
	}
	if req.RefreshToken == "" {
		return web.Invalid("refresh_token", "is required")
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	presented, ok := keys.Parse(req.RefreshToken)
	if !ok {
		return errRefreshToken().Because(replica.WhyRefreshInvalid)
	}
	if fromCookie {
		if err := c.Browser().CheckRefresh(presented.SessionID()); err != nil {
			return err
		}
	}
	session, err := replica.Found(s.cfg.Cluster, func() (*state.Session, error) { return s.cfg.State.Session(presented.SessionID()) })
	if err != nil {
		return err
	}
	if session == nil {
		return errRefreshToken().Because(replica.WhyUnknown)
	}
	user, err := s.cfg.State.User(session.UserID)
	if err != nil {
		return err
	}
	if user == nil {
		return SessionEnded()
	}
	if session.EndedAt != 0 || s.cfg.Auth.SessionDeadline(session.CreatedAt) <= c.Now.UnixMilli() {
		return endedAnswer(session).Concerning(user.PersonalOrg, replica.KindSession, session.ID, replica.WhySessionEnded)
	}
	pair, err := s.renew(c, keys, presented, user, session, req.OrganizationID)
	if err != nil {
		return err
	}
	return s.WritePair(c, pair, session.ID, cookies)
}

// renew spends a genuine refresh token of a live session. chosen is the organization that the request names, or "".
func (s *Service) renew(c *edge.Call, keys *credential.Secrets, presented credential.RefreshToken, user *state.User, session *state.Session, chosen string) (*TokensBody, error) {
	if err := s.CheckChoice(chosen); err != nil {
		return nil, err
	}
	next := keys.Successor(presented)
	reused := replica.ByUser(user.ID, c.Event("token.reused", user.PersonalOrg, replica.KindSession, session.ID))
	reused.Result = replica.ResultFailure
	ended := replica.ByUser(user.ID, c.Event("session.ended", user.PersonalOrg, replica.KindSession, session.ID, "reason", endTokenReused))
	ended.ActorType, ended.ActorID = replica.KindSystem, ""
	expires := s.refreshExpiry(c, session.CreatedAt)
	cmd := state.RefreshSession{
		SessionID: session.ID, PresentedHash: presented.Hash(), SuccessorHash: next.Hash(), At: c.Now.UnixMilli(),
		GraceMillis: s.cfg.Auth.RefreshReuseGrace.Milliseconds(), ExpiresAt: expires, ReuseAudit: replica.InOrder(reused, ended),
		Generation: next.Generation(), // every token spent within the grace period may come again, not only the last
	}
	if chosen != "" {
		cmd.OrganizationID = chosen
		cmd.ChoiceAudit = []state.AuditEvent{replica.ByUser(user.ID, c.Event("session.switched", chosen, replica.KindSession, session.ID))}
	}
	res, err := c.Propose(cmd)
	if replica.RefusedWith(err, state.CodeNotFound) {
		if chosen == "" {
			return nil, membershipEnded(user)
		}
		return nil, NotAMember()
	}
	if replica.RefusedWith(err, state.CodeSessionEnded) {
		if session, err := s.cfg.State.Session(session.ID); err == nil && session != nil && session.EndedAt != 0 {
			return nil, endedAnswer(session).Concerning(user.PersonalOrg, replica.KindSession, session.ID, replica.WhySessionEnded)
		}
		return nil, SessionEnded().Concerning(user.PersonalOrg, replica.KindSession, session.ID, replica.WhySessionEnded)
	}
	if err != nil {
		return nil, err
	}
	switch res.Outcome {
	case state.OutcomeRotated, state.OutcomeReplayed:
	default:
		return nil, errTokenReused()
	}
	for range res.Count {
		next = keys.Successor(next)
	}
	expires = cmp.Or(res.ExpiresAt, expires)
	token, tokenExpires, err := s.renewedToken(c, user.ID, session.ID, chosen)
	if err != nil {
		return nil, err
	}
	return newTokensBody(token, tokenExpires, next.Text(), expires), nil
}

// endedAnswer tells the holder of a genuine refresh token why its session is over, the same on every node.
func endedAnswer(session *state.Session) *web.Problem {
	if session.EndReason == endTokenReused {
		return errTokenReused()
	}
	return SessionEnded()
}

// Replaced returns the audit event for a sign-in that ends the user's longest idle sessions. The state machine adds their number.
func Replaced(c *edge.Call, user *state.User) []state.AuditEvent {
	e := c.Event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", endTooMany)
	e.ActorType, e.ActorID = replica.KindSystem, ""
	return []state.AuditEvent{e}
}

func (s *Service) handleLogout(c *edge.Call) error {
	c.Browser().DropCookies()
	if c.Principal.SessionID == "" { // the session has already ended
		return c.NoContent()
	}
	return s.endSession(c, c.Principal.SessionID, endLogout)
}

func (s *Service) endSession(c *edge.Call, sessionID, reason string) error {
	events, err := s.signedOut(c, replica.KindSession, sessionID, reason)
	if err != nil {
		return err
	}
	_, err = c.Propose(state.EndSession{
		SessionID: sessionID, UserID: c.Principal.UserID, At: c.Now.UnixMilli(), Reason: reason,
		Audit: events,
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}

func (s *Service) handleLogoutAll(c *edge.Call) error {
	c.Browser().DropCookies()
	events, err := s.signedOut(c, replica.KindUser, c.Principal.UserID, endLogoutAll)
	if err != nil {
		return err
	}
	_, err = c.Propose(state.EndSessions{
		UserID: c.Principal.UserID, At: c.Now.UnixMilli(), Reason: endLogoutAll,
		Audit: events,
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}

type sessionBody struct {
	ID          string  `json:"id"`
	Current     bool    `json:"current"`
	CreatedAt   string  `json:"created_at"`
	RefreshedAt string  `json:"refreshed_at"`
	ExpiresAt   string  `json:"expires_at"`
	UserAgent   *string `json:"user_agent"`
	IP          *string `json:"ip"`
}

func (s *Service) handleListSessions(c *edge.Call) error {
	limit, after, err := c.PageArgs()
	if err != nil {
		return err
	}
	s.cfg.Cluster.CatchUpToRead()
	sessions, err := s.cfg.State.SessionsOf(c.Principal.UserID)
	if err != nil {
		return err
	}
	list, next := []sessionBody{}, ""
	for _, session := range sessions {
		expires := s.cfg.Auth.SessionExpiry(&session)
		if session.ID <= after || session.EndedAt != 0 || expires <= c.Now.UnixMilli() {
			continue
		}
		if len(list) == limit {
			next = list[limit-1].ID
			break
		}
		list = append(list, sessionBody{
			ID: session.ID, Current: session.ID == c.Principal.SessionID, CreatedAt: web.FormatTime(session.CreatedAt), RefreshedAt: web.FormatTime(session.RefreshedAt),
			ExpiresAt: web.FormatTime(expires), UserAgent: web.TextOrNull(session.UserAgent), IP: web.TextOrNull(session.Address),
		})
	}
	return c.WritePage(list, next)
}

func (s *Service) handleEndSession(c *edge.Call) error {
	id := c.Param(0)
	if !web.PlainID(id) {
		return web.NotFound()
	}
	if id == c.Principal.SessionID {
		c.Browser().DropCookies()
	}
	err := s.endSession(c, id, EndRevoked)
	if replica.RefusedWith(err, state.CodeNotFound) {
		if session, err := s.cfg.State.Session(id); err == nil && session != nil {
			return web.NotFound().Concerning("", replica.KindSession, id, replica.WhyForeign)
		}
	}
	return err
}

// passwordRequest changes a password. A request that has one of the last two fields, true or false, is told what still opens
// the account.
type passwordRequest struct {
	CurrentPassword  string `json:"current_password"`
	NewPassword      string `json:"new_password"`
	UnlinkIdentities *bool  `json:"unlink_identities"`
	RevokeAPIKeys    *bool  `json:"revoke_api_keys"`
}

func (r *passwordRequest) cleanup() Cleanup {
	return Cleanup{Identities: r.UnlinkIdentities != nil && *r.UnlinkIdentities, APIKeys: r.RevokeAPIKeys != nil && *r.RevokeAPIKeys}
}

func (s *Service) handlePassword(c *edge.Call) error {
	if err := s.MayUsePasswords(); err != nil {
		return err
	}
	var req passwordRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	// Another node may have changed the password an instant ago.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	user, err := s.cfg.State.User(c.Principal.UserID)
	if err != nil {
		return err
	}
	if user == nil {
		return errInvalidCredentials()
	}
	current, _ := password.Of(user, c.Now)
	if current == "" {
		return s.firstPassword(c, user, req)
	}
	var wrong []web.FieldError
	if req.CurrentPassword == "" {
		wrong = append(wrong, web.FieldError{Field: "current_password", Detail: "is required"})
	}
	if detail := password.Problem(req.NewPassword, user.Username, user.Email); detail != "" {
		wrong = append(wrong, web.FieldError{Field: "new_password", Detail: detail})
	} else if password.Normalize(req.NewPassword) == password.Normalize(req.CurrentPassword) {
		wrong = append(wrong, web.FieldError{Field: "new_password", Detail: "must not be the current password"})
	}
	if err := web.InvalidFields(wrong); err != nil {
		return err
	}
	if _, err := s.confirm(c, user.ID, user, current, req.CurrentPassword); err != nil {
		return err
	}
	return s.setPassword(c, user, req)
}

// setPassword replaces the password by compare-and-set, which also ends the user's other sessions.
func (s *Service) setPassword(c *edge.Call, user *state.User, req passwordRequest) error {
	hash, err := s.hash(c, req.NewPassword)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	stays, err := s.ChangePassword(ctx, PasswordChange{
		User: user, Cleanup: req.cleanup(), roles: organization.Permissions()[organization.OpManageKeys].Roles, Event: c.Event,
		Set: state.SetPassword{
			UserID: user.ID, OldHash: user.PasswordHash, NewHash: hash, KeepSessionID: c.Principal.SessionID, At: c.Now.UnixMilli(),
			Audit: replica.InOrder(
				c.Event("user.password_changed", user.PersonalOrg, replica.KindUser, user.ID),
				c.Event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", EndPasswordChanged),
			),
		},
	})
	if err != nil {
		return err
	}
	s.reportNewPassword(c, user, "")
	if req.UnlinkIdentities == nil && req.RevokeAPIKeys == nil {
		return c.NoContent()
	}
	return c.WriteJSON(http.StatusOK, stays)
}

// firstPassword sets the password of an account that has none. No current password can prove that the token was not stolen, so
// the session has to be recent.
func (s *Service) firstPassword(c *edge.Call, user *state.User, req passwordRequest) error {
	var wrong []web.FieldError
	if req.CurrentPassword != "" {
		wrong = append(wrong, web.FieldError{Field: "current_password", Detail: "must be left out: the account has no password"})
	}
	if detail := password.Problem(req.NewPassword, user.Username, user.Email); detail != "" {
		wrong = append(wrong, web.FieldError{Field: "new_password", Detail: detail})
	}
	if err := web.InvalidFields(wrong); err != nil {
		return err
	}
	if err := s.Reauthenticate(c, user, ""); err != nil {
		return err
	}
	return s.setPassword(c, user, req)
}

type meResponse struct {
	User         *userBody   `json:"user"`
	Auth         authBody    `json:"auth"`
	SecondFactor *factorBody `json:"second_factor"`
}

type authBody struct {
	Method         credential.Method `json:"method"`
	Scopes         []string          `json:"scopes"`
	OrganizationID *string           `json:"organization_id"`
	Role           *string           `json:"role"`
	KeyID          *string           `json:"key_id"`
	Environment    *string           `json:"environment"`
	ExpiresAt      *string           `json:"expires_at"`
	// EffectiveScopes is nil unless scopes.self_service applies, as for a listed key.
	EffectiveScopes *[]string `json:"effective_scopes"`
}

func (s *Service) handleMe(c *edge.Call) error {
	p := c.Principal
	me := meResponse{Auth: authBody{
		Method: p.Method, Scopes: p.Scopes, OrganizationID: web.TextOrNull(p.OrganizationID), KeyID: web.TextOrNull(p.KeyID), ExpiresAt: web.TimeOrNull(p.ExpiresAt),
		Environment: web.TextOrNull(p.Environment), Role: web.TextOrNull(c.Credential.Role),
	}}
	if me.Auth.Scopes == nil {
		me.Auth.Scopes = []string{}
	}
	if p.SelfService {
		me.Auth.EffectiveScopes = new(c.Credential.CountedScopes(c.Settings))
	}
	if p.Method == credential.MethodJWT {
		user, err := s.cfg.State.User(p.UserID)
		if err != nil {
			return err
		}
		if user == nil {
			return credential.Invalid("the session has ended")
		}
		me.User, me.SecondFactor = s.newUserBody(user), newFactorBody(user)
	}
	return c.WriteJSON(http.StatusOK, me)
}
