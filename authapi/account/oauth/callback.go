package oauth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// handleCallback finishes what any node began. Until the state is known to be this browser's there is nowhere to send the
// browser; afterwards it goes back where it came from, with tokens, a code, or the reason why there are none.
func (s *Service) handleCallback(c *edge.Call) error {
	p, err := s.clients.Load().provider(c.Param(0))
	if err != nil {
		return err
	}
	// A provider never sends one of these parameters twice.
	text, ok1 := single(c, "state")
	code, ok2 := single(c, "code")
	failure, ok3 := single(c, "error")
	issuer, ok4 := single(c, "iss")
	if !ok1 || !ok2 || !ok3 || !ok4 {
		noteFailure(c, p.Name, stateMalformed, nil)
		return errState("a parameter occurs twice")
	}
	st, reason, err := s.begun(c, p, text)
	if err != nil {
		return err
	}
	if st == nil {
		noteFailure(c, p.Name, reason, nil)
		return errState("this sign-in has finished or expired, or did not start in this browser under this host name; start again")
	}
	e, err := p.endpoints()
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	// From here on the state is spent, whatever comes of it.
	_, err = s.cfg.Cluster.Propose(ctx, state.UseOnce{Once: st.once()})
	switch {
	case replica.RefusedWith(err, state.CodeAlreadyUsed):
		noteFailure(c, p.Name, stateReused, nil)
		return errState("this sign-in is already finished; start again")
	case err != nil:
		return err
	}
	s.setOAuthCookie(c, s.oauthCookie(text), "")
	if st.Return != "" && !s.mayReturnTo(st.Return) {
		st.Return = "" // taken off the list meanwhile: no token goes there any more
		s.giveUp(c, p, st, s.errRedirectURI())
		return nil
	}
	who, err := answered(ctx, p, e, st, code, failure, issuer)
	if err == nil {
		err = s.finishSignIn(ctx, c, p, st, who)
	}
	if err != nil {
		s.giveUp(c, p, st, err)
	}
	return nil
}

// answered returns the person that the provider's answer vouches for.
func answered(ctx context.Context, p *provider, e *endpoints, st *signIn, code, failure, issuer string) (*person, error) {
	switch {
	// Check the issuer first: nothing in another issuer's answer can be trusted (RFC 9207, section 2.4).
	case issuer != "" && p.Issuer != "" && !p.ownIssuer(issuer), issuer == "" && e.sendsIssuer:
		return nil, &providerError{errIssuer(), "issuer_mismatch", nil}
	case failure == "access_denied":
		return nil, &providerError{web.NewProblem(http.StatusForbidden, "provider_denied", "the sign-in was denied at the provider"), "denied", nil}
	case failure != "":
		return nil, failedAt("provider_refused", errors.New(plainCode(failure)))
	case code == "":
		return nil, &providerError{errInvalidCode(), "invalid_code", nil}
	}
	return p.identify(ctx, e, st, code)
}

// giveUp reports a failed sign-in to the page that began it, or to the browser if there is no such page.
func (s *Service) giveUp(c *edge.Call, p *provider, st *signIn, err error) {
	reason := ""
	if at, ok := errors.AsType[*providerError](err); ok {
		reason = at.reason
		if at.cause != nil {
			s.cfg.Logger.Warn("sign-in with a provider failed", "provider", p.Name, "step", at.reason, "error", at.cause, "request_id", c.RequestID)
		}
	}
	pr, listed := web.ProblemOf(err)
	if !listed {
		s.cfg.Logger.Error("request failed", "error", err, "route", c.Pattern(), "request_id", c.RequestID)
	}
	if _, ok := errors.AsType[*toldError](err); !ok {
		reason = cmp.Or(reason, pr.Code)
		noteFailure(c, p.Name, reason, s.linkingUser(st))
	}
	if pr.Status == http.StatusServiceUnavailable {
		c.Refund()
	}
	c.Blame(pr.Setting())
	if st.Return == "" {
		c.WriteProblem(pr)
		return
	}
	returnTo(c, st, "error", pr.Code, "error_description", pr.Detail)
}

// toldError is an error that has already been audited.
type toldError struct{ *web.Problem }

func (e *toldError) Unwrap() error { return e.Problem }

// linkingUser returns the user who began a link, or nil if the sign-in links no identity.
func (s *Service) linkingUser(st *signIn) *state.User {
	if st.UserID == "" {
		return nil
	}
	user, err := s.cfg.State.User(st.UserID)
	if err != nil {
		return nil
	}
	return user
}

// returnTo sends the browser back to the page that began, with pairs of name and value: in the fragment, which no server
// gets to see, or for a code in the query.
func returnTo(c *edge.Call, st *signIn, pairs ...string) {
	if st.Client != "" {
		pairs = append(pairs, "state", st.Client)
	}
	var b strings.Builder
	b.WriteString(st.Return)
	separator := byte('#')
	if st.Mode == modeCode {
		if separator = '?'; strings.Contains(st.Return, "?") {
			separator = '&'
		}
	}
	for i := 0; i+1 < len(pairs); i += 2 {
		b.WriteByte(separator)
		b.WriteString(pairs[i] + "=" + url.QueryEscape(pairs[i+1]))
		separator = '&'
	}
	redirect(c, b.String())
}

// noteFailure audits a failed sign-in or link. provider is "" and user is nil if unknown. Without a user, the event's subject
// is the provider.
func noteFailure(c *edge.Call, provider, reason string, user *state.User) {
	noteFailureOf(c, provider, user, web.Concern{Why: reason})
}

// noteFailureOf is noteFailure for a concern that may have an address. detail is pairs of name and value.
func noteFailureOf(c *edge.Call, provider string, user *state.User, what web.Concern, detail ...string) {
	what.Kind, what.ID = replica.KindProvider, provider
	if user != nil {
		what.Organization, what.Kind, what.ID = user.PersonalOrg, replica.KindUser, user.ID
	}
	if provider != "" {
		detail = append([]string{"provider", provider}, detail...)
	}
	c.Note(replica.OAuthFailed, what, detail...)
}
