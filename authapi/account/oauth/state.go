package oauth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
	"golang.org/x/oauth2"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Between the redirect and the callback, a sign-in is kept in a cookie, sealed under a replicated key. If another browser is
// tricked into calling the callback, it has no such cookie. The cookie is named after its state, so several tabs can sign in at
// once.
//
// Anyone can have a cookie sealed. So the cipher is XChaCha20-Poly1305, whose nonces are long enough to be chosen at random any
// number of times. The nonces used for secrets at rest are too short for that.
const (
	// stateName is how much of a state is in the cookie's name.
	stateName = 8
	// maxPending is how many sign-ins a browser may have begun at once: cookies must not fill its requests' headers.
	maxPending = 5
	// stateLife is how long a sign-in may take.
	stateLife = 10 * time.Minute
	// codeLife is how long a code waits to be exchanged.
	codeLife = time.Minute
	// factorCodeLife replaces codeLife if the user has a second factor, and must find the device first.
	factorCodeLife = 5 * time.Minute
	// clockAhead is how far another node's clock may be ahead of this one's.
	clockAhead = 30 * time.Second

	purposeCode       = "code"
	purposeLink       = "link"
	purposeLinkBegun  = "link begun " // and the provider's name
	purposeLinkProven = "link proven"
	purposeState      = "state " // and the provider's name

	onceState = "oauth_state"
	onceCode  = "oauth_code"
)

// Ways in which a sign-in answers.
const (
	modeFragment = "fragment"
	modeCode     = "code"
	modeJSON     = "json"
)

// signIn is what one sign-in, or link, needs at its callback.
type signIn struct {
	StateHash []byte `json:"s"` // SHA-256
	Nonce     string `json:"n"`
	Verifier  string `json:"v"` // PKCE's (RFC 7636)
	Callback  string `json:"c"` // as the provider was told it
	Return    string `json:"r"` // the client's redirect_uri; "" for an answer in JSON
	Mode      string `json:"m"`
	Client    string `json:"x"`           // the client's own state, which it gets back
	Challenge string `json:"h,omitempty"` // the client's own; see exchangeCode and pagelink.go
	TakeEmail bool   `json:"e,omitempty"` // the new account may get an address that another one has
	At        int64  `json:"t"`           // Unix milliseconds
	linking
	// Organization is the id of the organization that the tokens will speak for; "" for the personal one.
	Organization string `json:"o,omitempty"`
}

// linking names the user who gets the identity, and one proof that this user has asked for it. It is empty for a sign-in.
type linking struct {
	UserID    string `json:"u"`
	SessionID string `json:"i"`
	// OneTime is the [state.HashDigest] of the one-time password that came with an operator's link.
	OneTime string `json:"p,omitempty"`
}

// expiresAt returns when the sign-in is over, Unix milliseconds.
func (st *signIn) expiresAt() int64 { return st.At + stateLife.Milliseconds() }

// once returns the record that marks the sign-in as finished in the replicated state.
func (st *signIn) once() state.Once {
	return state.Once{Kind: onceState, Hash: credential.OnceHash(onceState, st.StateHash), ExpiresAt: st.expiresAt()}
}

// newSignIn returns a new sign-in and its state parameter.
func newSignIn(now time.Time) (st *signIn, state string) {
	state = randomText()
	sum := sha256.Sum256([]byte(state))
	return &signIn{StateHash: sum[:], Nonce: randomText(), Verifier: oauth2.GenerateVerifier(), At: now.UnixMilli()}, state
}

// randomText returns 256 random bits.
func randomText() string {
	var b [32]byte
	rand.Read(b[:])
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// exchangeCode is what a code stands for.
type exchangeCode struct {
	Provider  string `json:"p"`
	Subject   string `json:"s"`
	UserID    string `json:"u"`
	ExpiresAt int64  `json:"t"`           // Unix milliseconds
	Challenge string `json:"h,omitempty"` // only its verifier exchanges the code; "": whoever has the code
	// Organization is the id of the organization that the tokens will speak for; "" for the personal one.
	Organization string `json:"o,omitempty"`
	reportedEmail
}

// oauthCookie returns the name of the cookie of a state.
func (s *Service) oauthCookie(state string) string {
	return s.cfg.Browsers.OAuthCookiePrefix() + state[:stateName]
}

// setOAuthCookie sets a state's cookie, or with "" removes it. It is SameSite=Lax: the callback is a navigation that comes
// from the provider's site.
func (s *Service) setOAuthCookie(c *edge.Call, name, value string) {
	var k fasthttp.Cookie
	k.SetKey(name)
	k.SetValue(value)
	k.SetPath("/")
	k.SetHTTPOnly(true)
	k.SetSecure(s.cfg.Browsers.HTTPS())
	k.SetSameSite(fasthttp.CookieSameSiteLaxMode)
	if value != "" {
		k.SetMaxAge(int(stateLife / time.Second))
	} else {
		k.SetExpire(fasthttp.CookieExpireDelete)
	}
	c.HTTP.Response.Header.SetCookie(&k)
}

// keepSignIn sets the cookie of a sign-in. It removes expired sign-in cookies, and the oldest beyond maxPending.
func (s *Service) keepSignIn(c *edge.Call, p *provider, st *signIn, state string) error {
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return err
	}
	sealed, err := keys.SealOAuth(purposeState+p.Name, st)
	if err != nil {
		return err
	}
	type pending struct {
		name string
		at   int64
	}
	var old []pending
	prefix := s.cfg.Browsers.OAuthCookiePrefix()
	for key, value := range c.Header.Cookies() {
		name := string(key)
		if !strings.HasPrefix(name, prefix) || len(name) != len(prefix)+stateName || !web.IsToken(key) {
			continue
		}
		at := int64(0)
		for other := range s.clients.Load().providers {
			var begun signIn
			if _, ok := keys.OpenOAuth(purposeState+other, string(value), &begun); ok && begun.expiresAt() > c.Now.UnixMilli() {
				at = begun.At
			}
		}
		old = append(old, pending{name, at})
	}
	slices.SortFunc(old, func(a, b pending) int { return cmp.Compare(b.at, a.at) })
	for i, o := range old {
		if i >= maxPending-1 || o.at == 0 {
			s.setOAuthCookie(c, o.name, "")
		}
	}
	s.setOAuthCookie(c, s.oauthCookie(state), sealed)
	return nil
}

func errState(detail string) *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "invalid_state", detail)
}

// Why a state is not good, in the audit log.
const (
	stateMissing   = "state_missing"
	stateMalformed = "state_malformed"
	stateForeign   = "state_foreign"
	stateExpired   = "state_expired"
	stateReused    = "state_reused"
)

// begun returns this browser's unexpired sign-in with the given state, or the reason why there is none. It does not check
// whether the state has been used.
func (s *Service) begun(c *edge.Call, p *provider, state string) (st *signIn, reason string, err error) {
	if state == "" {
		return nil, stateMissing, nil
	}
	if len(state) != base64.RawURLEncoding.EncodedLen(sha256.Size) || !web.IsToken([]byte(state)) {
		return nil, stateMalformed, nil
	}
	value := c.Header.Cookie(s.oauthCookie(state))
	if len(value) == 0 {
		return nil, stateForeign, nil
	}
	keys, err := s.cfg.Credentials.Secrets()
	if err != nil {
		return nil, "", err
	}
	st = new(signIn)
	if _, ok := keys.OpenOAuth(purposeState+p.Name, string(value), st); !ok {
		return nil, stateForeign, nil
	}
	sum := sha256.Sum256([]byte(state))
	switch now := c.Now.UnixMilli(); {
	case subtle.ConstantTimeCompare(sum[:], st.StateHash) != 1:
		return nil, stateForeign, nil
	case now >= st.expiresAt(), st.At > now+clockAhead.Milliseconds():
		return nil, stateExpired, nil
	}
	return st, "", nil
}
