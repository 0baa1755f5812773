package oauth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"sluice/authapi/account"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

func (s *Service) errEmailInUse() *web.Problem {
	detail := "an account has this e-mail address already: sign in to it another way, and link this identity to it, or ask an operator for a one-time link"
	return web.NewProblem(http.StatusConflict, "email_in_use", detail+"; if you cannot sign in, "+s.cfg.Accounts.ResetAdvice())
}

// errNoAccount is the same whether or not an account has one of the person's addresses.
func errNoAccount(emails []address) *web.Problem {
	advice := "ask an operator for an account with your verified address, or for a one-time link to the account that you have"
	if !slices.ContainsFunc(emails, address.isProven) {
		advice = "the provider does not vouch for your e-mail address, so ask an operator for a one-time link"
	}
	return web.NewProblem(http.StatusForbidden, "registration_closed", "this identity has no account, and registration is closed; "+advice).
		CausedBy(web.NewSetting("auth.registration", "closed"))
}

func errEmailNotVerified() *web.Problem {
	return web.NewProblem(http.StatusConflict, "email_not_verified", "the provider returned no verified e-mail address that is valid for an account")
}

func errIdentityRefused() *web.Problem {
	return web.NewProblem(http.StatusForbidden, state.CodeForbidden, "this identity may not sign in")
}

func errInvalidCode() *web.Problem {
	return web.NewProblem(http.StatusUnauthorized, "invalid_code", "the code is unknown, already used or expired; start again")
}

// finishSignIn completes a sign-in or link for the person that the provider vouches for.
func (s *Service) finishSignIn(ctx context.Context, c *edge.Call, p *provider, st *signIn, who *person) error {
	if st.UserID != "" {
		return s.finishLink(ctx, c, p, st, who)
	}
	if st.Mode == modeCode {
		return s.finishWithCode(ctx, c, p, st, who)
	}
	pair, err := s.signInPerson(ctx, c, p, st, who)
	if err != nil {
		return err
	}
	if st.Return == "" {
		return c.WriteJSON(http.StatusOK, pair)
	}
	returnTo(c, st, "token", pair.Token, "expires_at", pair.ExpiresAt, "refresh_token", pair.RefreshToken,
		"refresh_expires_at", pair.RefreshExpiresAt, "token_type", pair.TokenType)
	return nil
}

// signInPerson creates a session for the user who has the identity. If no user has it, it registers one.
func (s *Service) signInPerson(ctx context.Context, c *edge.Call, p *provider, st *signIn, who *person) (*account.TokensBody, error) {
	for range 3 {
		user, err := s.accountOf(ctx, c, p, who)
		if err != nil {
			return nil, err
		}
		var pair *account.TokensBody
		if user == nil {
			if pair, err = s.registerPerson(ctx, c, p, st, who, true); replica.RefusedWith(err, state.CodeIdentityTaken) {
				continue // another request of the same person was first
			}
			return pair, err
		}
		if user.FactorAt != 0 {
			return nil, account.CodeRequired("sign in with response_mode=code, and send totp_code with the exchange")
		}
		pair, err = s.signInUserWith(ctx, c, p.Name, who.subject, user, st.Organization, "", state.Once{})
		if replica.RefusedWith(err, state.CodeNotFound) || replica.RefusedWith(err, state.CodeConflict) {
			continue // taken away, or given to another, meanwhile
		}
		if err == nil {
			s.followEmail(ctx, c, user, p.Name, who.subject, s.currentEmail(ctx, c, p, who, user))
		}
		return pair, err
	}
	return nil, &state.Refusal{Code: state.CodeConflict}
}

// userWith returns the user who has an identity, or nil. It returns a 409 if the identity belongs to a different issuer. The
// local state is fresh enough: the callback has just proposed, and the state machine checks the identity again.
func (s *Service) userWith(c *edge.Call, p *provider, subject string) (*state.User, error) {
	identity, err := s.cfg.State.Identity(p.Name, subject)
	if err != nil || identity == nil {
		return nil, err
	}
	if !p.vouchesFor(identity) {
		s.cfg.Logger.Warn("a sign-in met an identity of another issuer; if it is the same one, name it in previous_issuers",
			"provider", p.Name, "issuer", p.authority(), "previous_issuer", identity.Issuer, "request_id", c.RequestID)
		return nil, errIssuerChanged()
	}
	return s.cfg.State.User(identity.UserID)
}

// signInUserWith makes a session of a user by the identity.
func (s *Service) signInUserWith(ctx context.Context, c *edge.Call, provider, subject string, user *state.User, organizationID, totpCode string, once state.Once) (*account.TokensBody, error) {
	session, pair, err := s.cfg.Accounts.SessionFor(c, user, organizationID)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Accounts.SpendCode(c, user, "totp_code", totpCode); err != nil {
		return nil, err
	}
	_, err = s.cfg.Cluster.Propose(ctx, state.StartSession{Replaced: account.Replaced(c, user), FactorAt: user.FactorAt, ByIdentity: &state.SignInByIdentity{
		Provider: provider, Subject: subject, Session: session, MaxSessions: s.cfg.Auth.MaxSessions, Once: once,
		Audit: account.Created(c, user, &session, "provider", provider),
	}})
	if replica.RefusedWith(err, state.CodeForbidden) {
		return nil, identityRefused(c, provider, user)
	}
	return pair, err
}

// identityRefused notes that somebody whose account is closed tried to sign in.
func identityRefused(c *edge.Call, provider string, user *state.User) error {
	c.Note(replica.SessionFailed, web.Concern{Organization: user.PersonalOrg, Kind: replica.KindUser, ID: user.ID}, "provider", provider)
	return &toldError{errIdentityRefused()}
}

// registerPerson creates an account with the e-mail address that the provider has verified. If another account has that
// address and is not locked, only its owner can link the two.
func (s *Service) registerPerson(ctx context.Context, c *edge.Call, p *provider, st *signIn, who *person, session bool) (*account.TokensBody, error) {
	if s.cfg.Accounts.MayRegister() != nil {
		return nil, s.refuseAddress(c, p, who, errNoAccount(who.emails), nil)
	}
	if st.Organization != "" {
		return nil, account.NotAMember() // a new account would not be a member
	}
	primary, err := who.address(ctx, "")
	if err != nil {
		return nil, err
	}
	email, ok := primary.normal()
	if !ok {
		return nil, s.refuseAddress(c, p, who, errEmailNotVerified(), nil)
	}
	user := s.cfg.Accounts.NewUser(c, email, primary.isProven())
	cmd := state.RegisterIdentity{
		Identity: s.newIdentity(c, p, who, user.ID, email),
		Audit: []state.AuditEvent{
			replica.ByUser(user.ID, c.Event("user.registered", user.PersonalOrg, replica.KindUser, user.ID, "provider", p.Name)),
			replica.ByUser(user.ID, c.Event("organization.created", user.PersonalOrg, replica.KindOrganization, user.PersonalOrg)),
		},
	}
	var pair *account.TokensBody
	if session {
		if cmd.Session, pair, err = s.cfg.Accounts.NewSession(c, &user); err != nil {
			return nil, err
		}
		cmd.Audit = append(cmd.Audit, replica.ByUser(user.ID, c.Event("session.created", user.PersonalOrg, replica.KindSession, cmd.Session.ID, "provider", p.Name)))
	}
	if primary.assurance == vouched {
		if err := s.takeEmail(c, p, &cmd, user, st.TakeEmail); err != nil {
			return nil, err
		}
	}
	replica.InOrder(cmd.Audit...)
	err = account.WithFreeName(who.name, email, func(username string) error {
		if err := s.cfg.Accounts.CheckLegacyEmail(email); err != nil {
			return err
		}
		user.Username = username
		cmd.User = user
		cmd.Organization = state.Organization{ID: user.PersonalOrg, Name: username, Personal: true, CreatedAt: user.CreatedAt, CreatedBy: user.ID}
		_, err := s.cfg.Cluster.Propose(ctx, cmd)
		return err
	})
	if replica.RefusedWith(err, state.CodeEmailTaken) {
		owner, ownerErr := s.cfg.Accounts.UserWithEmail(email)
		return nil, errors.Join(s.refuseAddress(c, p, who, s.errEmailInUse(), owner), ownerErr)
	}
	if err == nil {
		s.cfg.Accounts.MailFirstCode(c, &user)
	}
	return pair, err
}

// refuseAddress tells the operator which addresses a refused person came with. owner is the user who has the address, or nil.
func (s *Service) refuseAddress(c *edge.Call, p *provider, who *person, problem *web.Problem, owner *state.User) error {
	emails := who.shown()
	s.cfg.Logger.Info("a sign-in got no account", "provider", p.Name, "reason", problem.Code, "email", emails, "request_id", c.RequestID)
	if owner != nil {
		emails = owner.Email // the owner reads this event, and must not learn a stranger's other addresses
	}
	noteFailureOf(c, p.Name, owner, web.Concern{Why: problem.Code, Email: emails}, "email", emails)
	return &toldError{problem}
}

// finishWithCode answers with a code, which the client's server or page exchanges for the tokens.
func (s *Service) finishWithCode(ctx context.Context, c *edge.Call, p *provider, st *signIn, who *person) error {
	user, err := s.accountOf(ctx, c, p, who)
	if err != nil {
		return err
	}
	if user == nil {
		if _, err := s.registerPerson(ctx, c, p, st, who, false); err != nil && !replica.RefusedWith(err, state.CodeIdentityTaken) {
			return err
		}
		if user, err = s.userWith(c, p, who.subject); err != nil {
			return err
		}
	}
	if user == nil {
		return &state.Refusal{Code: state.CodeConflict} // registered and gone again
	}
	if user.DeletedAt != 0 || user.DisabledAt != 0 {
		return identityRefused(c, p.Name, user)
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	life := codeLife
	if user.FactorAt != 0 {
		life = factorCodeLife
	}
	email := s.currentEmail(ctx, c, p, who, user)
	code, err := keys.SealOAuth(purposeCode, exchangeCode{
		Provider: p.Name, Subject: who.subject, UserID: user.ID, ExpiresAt: c.Now.Add(life).UnixMilli(), Challenge: st.Challenge,
		Organization: st.Organization, reportedEmail: email,
	})
	if err != nil {
		return err
	}
	returnTo(c, st, "code", code)
	return nil
}

type exchangeRequest struct {
	Code         string `json:"code"`
	CodeVerifier string `json:"code_verifier"`
	// TOTPCode is a code of the second factor, or a recovery code.
	TOTPCode string `json:"totp_code"`
	// OrganizationID replaces the organization that the sign-in began with.
	OrganizationID string `json:"organization_id"`
}

// handleExchange exchanges a code for tokens, once. If a code comes twice, either sender may be a thief, so the session of the
// first exchange ends (RFC 6749, section 4.1.2). A wrong verifier neither spends the code nor ends the session. Otherwise
// anyone who saw a code could sign the user out.
func (s *Service) handleExchange(c *edge.Call) error {
	cookies, err := c.Browser().WantsCookies()
	if err != nil {
		return err
	}
	var req exchangeRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	if req.Code == "" {
		return web.Invalid("code", "is required")
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	var code exchangeCode
	hash, ok := keys.OpenOAuth(purposeCode, req.Code, &code)
	if !ok {
		noteFailure(c, "", "code_invalid", nil)
		return errInvalidCode()
	}
	// Another node may just have made the user, or changed the second factor.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	user, err := s.cfg.State.User(code.UserID)
	if err != nil {
		return err
	}
	if !code.provenBy(req.CodeVerifier) { // below it, a node may have dropped the challenge
		noteFailure(c, code.Provider, "verifier_wrong", user)
		return web.NewProblem(http.StatusUnauthorized, "invalid_code", "the code_verifier does not match the sign-in's code_challenge")
	}
	ctx, cancel := c.Context()
	defer cancel()
	if user == nil || code.ExpiresAt <= c.Now.UnixMilli() {
		noteFailure(c, code.Provider, "code_expired", user)
		if user != nil {
			s.endExchanged(ctx, c, user, hash)
		}
		return errInvalidCode()
	}
	pair, err := s.signInUserWith(ctx, c, code.Provider, code.Subject, user, cmp.Or(req.OrganizationID, code.Organization), req.TOTPCode,
		state.Once{Kind: onceCode, Hash: hash, ExpiresAt: code.ExpiresAt})
	switch {
	case replica.RefusedWith(err, state.CodeAlreadyUsed):
		noteFailure(c, code.Provider, "code_reused", user)
		s.endExchanged(ctx, c, user, hash)
		return errInvalidCode()
	case replica.RefusedWith(err, state.CodeNotFound), replica.RefusedWith(err, state.CodeConflict):
		noteFailure(c, code.Provider, "identity_gone", user)
		return errInvalidCode()
	case err != nil:
		return err
	}
	s.followEmail(ctx, c, user, code.Provider, code.Subject, code.reportedEmail)
	return s.cfg.Accounts.WritePair(c, pair, pair.Session, cookies)
}

// endExchanged ends the session that a code was exchanged for, if there is one and the cluster still knows the code.
func (s *Service) endExchanged(ctx context.Context, c *edge.Call, user *state.User, hash []byte) {
	e := c.Event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", account.EndCodeReused)
	e.ActorType, e.ActorID = replica.KindSystem, ""
	_, err := s.cfg.Cluster.Propose(ctx, state.EndExchanged{Hash: hash, UserID: user.ID, At: c.Now.UnixMilli(), Reason: account.EndCodeReused, Audit: []state.AuditEvent{e}})
	if err != nil {
		s.cfg.Logger.Error("the session of a code that came twice lives on", "error", err, "user", user.ID, "request_id", c.RequestID)
	}
}
