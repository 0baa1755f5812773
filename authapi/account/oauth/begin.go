package oauth

import (
	"cmp"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// maxClientState bounds what a client may have carried through a sign-in, in bytes.
const maxClientState = 512

// target is where a sign-in returns to, and how.
type target struct {
	RedirectURI  string `json:"redirect_uri"`
	ResponseMode string `json:"response_mode"`
	State        string `json:"state"`

	takeEmail bool   // of a sign-in only; see signIn
	challenge string // the client's own code_challenge

	organization string     // of a sign-in only; see signIn
	hints        url.Values // parameters that the provider gets
}

// checkTarget refuses everything that the configuration does not allow, and settles the mode. user is the caller, or nil if not
// signed in.
func (s *Service) checkTarget(c *edge.Call, p *provider, t *target, user *state.User) error {
	if t.RedirectURI != "" && !s.mayReturnTo(t.RedirectURI) {
		noteFailure(c, p.Name, "invalid_redirect_uri", user)
		return s.errRedirectURI()
	}
	switch t.ResponseMode {
	case "":
		t.ResponseMode = modeFragment
	case modeFragment, modeCode, modeJSON:
	default:
		return web.Invalid("response_mode", "must be fragment, code or json")
	}
	if t.ResponseMode == modeJSON {
		t.RedirectURI = ""
	}
	if t.RedirectURI == "" {
		t.ResponseMode = modeJSON
	}
	if len(t.State) > maxClientState || strings.ContainsFunc(t.State, func(r rune) bool { return r < ' ' || r > '~' }) {
		return web.Invalid("state", "must be up to 512 visible ASCII characters")
	}
	return nil
}

var signInQuery = []string{
	"redirect_uri", "response_mode", "state", "code_challenge", "code_challenge_method", "take_email", "organization_id",
	"prompt", "login_hint", "link_code", ticketParameter,
}

// queryTarget reads the target from the query.
func queryTarget(c *edge.Call) (target, error) {
	t := target{RedirectURI: c.Query("redirect_uri"), ResponseMode: c.Query("response_mode"), State: c.Query("state"), challenge: c.Query("code_challenge")}
	method := c.Query("code_challenge_method")
	take := c.Query("take_email")
	if method != "" && method != methodS256 {
		return t, web.Invalid("code_challenge_method", "must be S256")
	}
	if method != "" && t.challenge == "" {
		return t, web.Invalid("code_challenge", "is required with code_challenge_method")
	}
	if t.takeEmail = take == "true"; take != "" && take != "true" && take != "false" {
		return t, web.Invalid("take_email", "must be true or false")
	}
	t.hints = url.Values{}
	for _, name := range []string{"prompt", "login_hint"} {
		value := c.Query(name)
		if len(value) > maxClientState {
			return t, web.Invalid(name, "must be up to 512 bytes")
		}
		if value != "" {
			t.hints.Set(name, value)
		}
	}
	return t, nil
}

// single returns a query parameter, or "" if it is absent. ok is false if it occurs more than once.
func single(c *edge.Call, name string) (value string, ok bool) {
	values := c.HTTP.QueryArgs().PeekMulti(name)
	if len(values) == 0 {
		return "", true
	}
	return string(values[0]), len(values) == 1
}

// handleBeginSignIn sends the browser to a provider. It does not call the provider, and writes nothing.
func (s *Service) handleBeginSignIn(c *edge.Call) error {
	x := s.clients.Load()
	p, err := x.provider(c.Param(0))
	if err != nil {
		return err
	}
	if ticket := c.Query(ticketParameter); ticket != "" {
		return s.openTicket(c, p, ticket)
	}
	t, err := queryTarget(c)
	if err != nil {
		return err
	}
	if err := s.checkTarget(c, p, &t, nil); err != nil {
		return err
	}
	if err := t.checkChallenge(); err != nil {
		return err
	}
	t.organization = c.Query("organization_id")
	if err := s.cfg.Accounts.CheckChoice(t.organization); err != nil {
		return err
	}
	if address := s.atPublicHost(c, p); address != "" {
		redirect(c, address)
		return nil
	}
	link, err := s.openLinkCode(c, p)
	if err != nil {
		return err
	}
	address, err := s.begin(c, p, t, link)
	if err != nil {
		return err
	}
	redirect(c, address)
	return nil
}

// movedParameter marks a request that atPublicHost has redirected. Without it, a proxy that rewrites Host would cause a loop.
const movedParameter = "sluice_moved"

// atPublicHost returns the request's URL at the public host, if the callback would not get a cookie that is set here. Otherwise
// it returns "". Cookies ignore ports.
func (s *Service) atPublicHost(c *edge.Call, p *provider) string {
	public, err := url.Parse(s.cfg.HTTP.PublicURL)
	if err != nil || public.Host == "" || c.Query(movedParameter) != "" {
		return ""
	}
	host := (&url.URL{Host: c.ClientHost()}).Hostname()
	_, err = netip.ParseAddr(host)
	programAtNode := err == nil && !c.WantsHTML() // it has chosen a node by its address, and passes the cookie on by itself
	if programAtNode || strings.EqualFold(host, public.Hostname()) {
		return ""
	}
	query := url.Values{movedParameter: {"true"}}
	for _, name := range signInQuery {
		if value := c.Query(name); value != "" {
			query.Set(name, value)
		}
	}
	return s.signInURL(p.Name, query)
}

// signInURL returns the URL that begins a sign-in. Without a public URL, it returns only the path and the query.
func (s *Service) signInURL(provider string, query url.Values) string {
	return strings.TrimRight(s.cfg.HTTP.PublicURL, "/") + authPath + "/" + provider + "?" + query.Encode()
}

// linkRequest begins a link with a target and the password for reauthentication, or ends one with a code.
type linkRequest struct {
	target
	Password      string `json:"password"`
	CodeChallenge string `json:"code_challenge"`

	Code         string `json:"code"`
	CodeVerifier string `json:"code_verifier"`
}

type linkResponse struct {
	AuthorizationURL string `json:"authorization_url"`
	ExpiresAt        string `json:"expires_at"`
}

// handleLink begins to link an identity to the caller. An identity opens the account for good, so a token alone is not enough.
//
// With a challenge, the link ends as in pagelink.go. Otherwise the browser that asks is the one that has to finish: the cookie comes
// with this answer, and another site can neither make the request (it takes the token, or X-CSRF-Token) nor plant the cookie.
func (s *Service) handleLink(c *edge.Call) error {
	x := s.clients.Load()
	p, err := x.provider(c.Param(0))
	if err != nil {
		return err
	}
	var req linkRequest
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	user, err := s.cfg.Accounts.OwnAccount(c)
	if err != nil {
		return err
	}
	if req.Code != "" || req.CodeVerifier != "" {
		return s.redeemLink(c, p, user, &req)
	}
	req.challenge = req.CodeChallenge
	if err := s.checkTarget(c, p, &req.target, user); err != nil {
		return err
	}
	begin := s.begin
	if req.challenge != "" {
		if err := s.checkPageLink(&req.target); err != nil {
			return err
		}
		begin = s.issueTicket
	}
	if err := s.cfg.Accounts.Reauthenticate(c, user, req.Password); err != nil {
		return err
	}
	address, err := begin(c, p, req.target, linking{UserID: c.Principal.UserID, SessionID: c.Principal.SessionID})
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, linkResponse{AuthorizationURL: address, ExpiresAt: web.FormatTime(c.Now.Add(stateLife).UnixMilli())})
}

// begin starts a sign-in, or a link if link names a user. It sets the cookie and returns the provider's authorization URL.
func (s *Service) begin(c *edge.Call, p *provider, t target, link linking) (string, error) {
	st, text := s.signInFor(c, p, t, link)
	return s.leaveFor(c, p, st, text, t.hints)
}

// signInFor returns a new sign-in for a target, and its state parameter.
func (s *Service) signInFor(c *edge.Call, p *provider, t target, link linking) (st *signIn, text string) {
	st, text = newSignIn(c.Now)
	st.Callback = s.providerURL(c, p) + "/callback"
	st.Return, st.Mode, st.Client = t.RedirectURI, t.ResponseMode, t.State
	st.Challenge, st.TakeEmail, st.Organization = t.challenge, t.takeEmail, t.organization
	st.linking = link
	return st, text
}

// leaveFor sets the cookie of a sign-in, and returns the provider's authorization URL.
func (s *Service) leaveFor(c *edge.Call, p *provider, st *signIn, text string, hints url.Values) (string, error) {
	e, err := p.endpoints()
	if err != nil {
		return "", err
	}
	if err := s.keepSignIn(c, p, st, text); err != nil {
		return "", err
	}
	return p.authorizationURL(e, st, text, hints), nil
}

// providerURL returns Sluice's URL for a provider, below which the callback is. Without a public URL it uses the Host header. A
// forged host is harmless, because a provider accepts only registered callbacks.
func (s *Service) providerURL(c *edge.Call, p *provider) string {
	base := cmp.Or(strings.TrimRight(s.cfg.HTTP.PublicURL, "/"), "http://"+string(c.HTTP.Request.Header.Host()))
	return base + authPath + "/" + p.Name
}

// redirect answers 302. The caller has checked address.
func redirect(c *edge.Call, address string) {
	c.HTTP.SetStatusCode(http.StatusFound)
	h := &c.HTTP.Response.Header
	h.Set("Location", address)
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
}
