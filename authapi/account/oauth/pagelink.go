package oauth

import (
	"net/url"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A browser drops a cookie that answers a fetch from another site. So such a page links an identity in three steps:
//
//  1. It posts a code_challenge, and gets a URL of Sluice with a sealed ticket. Opening that URL sets the cookie.
//  2. The callback links nothing. It returns a code to the page.
//  3. The page posts the code with its verifier, in the session of step 1.
//
// Anyone can be tricked into opening a stranger's ticket. But the code then goes to the victim's page, which lacks the stranger's
// session. A stranger's code is of no use in the victim's page for the same reason. A ticket contains its state parameter, so only
// one callback can follow from it.
const ticketParameter = "link_ticket"

// linkTicket is a link that has begun, but has no cookie yet.
type linkTicket struct {
	SignIn *signIn `json:"s"`
	State  string  `json:"t"`
}

// provenLink is what the code of a link stands for.
type provenLink struct {
	Identity  state.Identity `json:"d"`
	Proven    bool           `json:"v,omitempty"` // see address.isProven
	SessionID string         `json:"i"`
	Challenge string         `json:"h"`
	ExpiresAt int64          `json:"t"` // Unix milliseconds
}

// checkPageLink refuses a target with a challenge if the link could not end with a code.
func (s *Service) checkPageLink(t *target) error {
	switch {
	case t.RedirectURI == "":
		return web.Invalid("code_challenge", "needs redirect_uri and response_mode=code")
	}
	return t.checkChallenge()
}

// issueTicket returns the URL at which a browser begins the link.
func (s *Service) issueTicket(c *edge.Call, p *provider, t target, link linking) (string, error) {
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return "", err
	}
	st, text := s.signInFor(c, p, t, link)
	ticket, err := keys.SealOAuth(purposeLinkBegun+p.Name, linkTicket{st, text})
	if err != nil {
		return "", err
	}
	return s.providerURL(c, p) + "?" + url.Values{ticketParameter: {ticket}}.Encode(), nil
}

// openTicket sends the browser to the provider.
func (s *Service) openTicket(c *edge.Call, p *provider, sealed string) error {
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	var ticket linkTicket
	if _, ok := keys.OpenOAuth(purposeLinkBegun+p.Name, sealed, &ticket); !ok {
		noteFailure(c, p.Name, stateMalformed, nil)
		return errState("this address is incomplete; start again")
	}
	if ticket.SignIn.expiresAt() <= c.Now.UnixMilli() {
		noteFailure(c, p.Name, stateExpired, s.linkingUser(ticket.SignIn))
		return errState("this address has expired; start again")
	}
	address, err := s.leaveFor(c, p, ticket.SignIn, ticket.State, nil)
	if err != nil {
		return err
	}
	redirect(c, address)
	return nil
}

// returnLinkCode sends the browser back to the page, with a code for the identity.
func (s *Service) returnLinkCode(c *edge.Call, st *signIn, identity state.Identity, proven bool) error {
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	code, err := keys.SealOAuth(purposeLinkProven, provenLink{
		Identity: identity, Proven: proven, SessionID: st.SessionID, Challenge: st.Challenge, ExpiresAt: c.Now.Add(codeLife).UnixMilli(),
	})
	if err != nil {
		return err
	}
	returnTo(c, st, "code", code)
	return nil
}

// redeemLink links the identity of a code to the caller, once. A wrong session or verifier does not spend the code.
func (s *Service) redeemLink(c *edge.Call, p *provider, user *state.User, req *linkRequest) error {
	switch {
	case req.Code == "":
		return web.Invalid("code", "is required with code_verifier")
	case req.CodeVerifier == "":
		return web.Invalid("code_verifier", "is required with code")
	case req.RedirectURI+req.ResponseMode+req.State+req.Password+req.CodeChallenge != "":
		return web.Invalid("code", "must be sent with code_verifier alone")
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	// A 401 would make a client refresh its token, or sign the user out.
	refuse := func(reason string) error {
		noteFailure(c, p.Name, reason, user)
		return errState("the code is used or expired, or this session did not begin its link; start again")
	}
	var code provenLink
	hash, ok := keys.OpenOAuth(purposeLinkProven, req.Code, &code)
	switch {
	case !ok, code.Identity.Provider != p.Name, code.SessionID != c.Principal.SessionID:
		return refuse("code_invalid")
	case !proves(req.CodeVerifier, code.Challenge):
		return refuse("verifier_wrong")
	case code.ExpiresAt <= c.Now.UnixMilli():
		return refuse("code_expired")
	}
	ctx, cancel := c.Context()
	defer cancel()
	_, err = s.cfg.Cluster.Propose(ctx, state.UseOnce{Once: state.Once{Kind: onceCode, Hash: hash, ExpiresAt: code.ExpiresAt}})
	if replica.RefusedWith(err, state.CodeAlreadyUsed) {
		return refuse("code_reused")
	}
	if err != nil {
		return err
	}
	if err := s.link(ctx, c, user, linking{SessionID: code.SessionID}, code.Identity, code.Proven); err != nil {
		return err
	}
	return c.NoContent()
}
