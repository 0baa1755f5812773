package browser

import (
	"bytes"
	"net/http"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// Cookie sessions keep tokens out of the reach of a page's scripts. A sign-in or refresh with "X-Session-Mode: cookie" responds
// with cookies instead of tokens. The API's own routes accept the cookie as a credential. Configured routes accept it only if
// they ask for it (routecookies.go).
//
// Browsers send cookies automatically, so a request must prove that an allowed page made it. There are three checks:
// SameSite=Strict, the Origin header if present, and X-CSRF-Token. That token is an HMAC of the session's id under a replicated
// key. So every node can compute it, and it ends with the session. Comparing a header with a cookie would be weaker: an
// attacker who can plant a cookie would pass.
const (
	modeCookie = "cookie"

	cookieAccess = "sluice"

	// refreshPath keeps the refresh token from going along with every other request.
	refreshPath = "/api/v1/auth"
)

// cookieNames are the cookies' names; nil in Rules if cookie sessions are off. With https the prefixes make browsers
// refuse a cookie that another host of the domain tries to plant (RFC 6265bis, section 4.1.3).
type cookieNames struct {
	access, refresh, csrf string
	secure                bool
}

func newCookieNames(base string, enabled, https bool) *cookieNames {
	switch {
	case !enabled:
		return nil
	case https:
		return &cookieNames{access: "__Host-" + base, refresh: "__Secure-" + base + "-refresh", csrf: "__Host-" + base + "-csrf", secure: true}
	}
	return &cookieNames{access: base, refresh: base + "-refresh", csrf: base + "-csrf"}
}

// AccessCookieName returns the name of the cookie with a session's access token, or "" if sessions have no cookies.
func (b *Rules) AccessCookieName() string {
	if b.cookies == nil {
		return ""
	}
	return b.cookies.access
}

// names returns the cookies that count for a request, nil for none. The console has its own, so that signing in to it neither
// replaces an application's session nor opens a configured route.
func (r Request) names() *cookieNames {
	if r.FromConsole {
		return r.Rules.console
	}
	return r.Rules.cookies
}

// AccessCookie returns the access token in the request's cookie, nil for none.
func (r Request) AccessCookie() []byte {
	if n := r.names(); n != nil {
		if token := r.Header.Cookie(n.access); len(token) > 0 {
			return token
		}
	}
	return nil
}

func errCSRF() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "csrf_failed", "a request authorised by a cookie needs the session's X-CSRF-Token and must come from an allowed origin")
}

// CheckCSRF returns a 403 unless the request proves that an allowed page made it for this session. Reads need no proof, because
// another site cannot see their responses.
func (r Request) CheckCSRF(sessionID string) error {
	h := &r.HTTP.Request.Header
	switch string(h.Method()) {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return nil
	}
	if origin := r.Header.Get(header.Origin); len(origin) > 0 && !r.FromConsole && !r.Rules.ownOrigin(origin, h.Host()) {
		return errCSRF()
	}
	return r.Rules.checkCSRFToken(r.Header, sessionID)
}

// CheckRefresh is CheckCSRF for a refresh. A page on another host cannot read the CSRF cookie, so after a reload it gets its token
// from this call. An allowed Origin is then proof enough: pages cannot forge that header, and only that origin can read the response.
func (r Request) CheckRefresh(sessionID string) error {
	origin := r.Header.Get(header.Origin)
	asksForToken := !r.FromConsole && len(origin) > 0 && !r.Header.Has(header.XCSRFToken)
	if asksForToken && r.Rules.ownOrigin(origin, r.HTTP.Request.Header.Host()) {
		return nil
	}
	return r.CheckCSRF(sessionID)
}

func (b *Rules) checkCSRFToken(h *header.Request, sessionID string) error {
	keys, err := b.credentials.Secrets()
	if err != nil {
		return err
	}
	if !keys.IsCSRFToken(h.Get(header.XCSRFToken), sessionID) {
		return errCSRF()
	}
	return nil
}

// ownOrigin reports whether a page of origin may act for the browser's user.
func (b *Rules) ownOrigin(origin, host []byte) bool {
	if b.cors != nil && b.cors.Allows(origin) {
		return true
	}
	if b.origin != "" && string(origin) == b.origin {
		return true
	}
	_, name, ok := bytes.Cut(origin, []byte("://"))
	// Without a public_url the request's Host is the only name to compare with. A development cluster has a public_url on
	// loopback, and is also called at its other nodes and through proxies.
	return ok && bytes.EqualFold(name, host) && (b.origin == "" || web.OnLoopback(b.origin))
}

// WantsCookies reports whether the request asks for cookies instead of tokens.
func (r Request) WantsCookies() (bool, error) {
	mode := r.Header.Get(header.XSessionMode)
	switch {
	case len(mode) == 0:
		return false, nil
	case r.FromConsole:
		return true, nil
	case string(mode) != modeCookie:
		return false, web.NewProblem(http.StatusBadRequest, "invalid_request", `X-Session-Mode must be "cookie" or left out`)
	case r.Rules.cookies == nil:
		return false, web.NewProblem(http.StatusBadRequest, "invalid_request", "cookie sessions are turned off here").
			CausedBy(web.NewSetting("auth.cookie_sessions", false))
	}
	return true, nil
}

// RefreshCookie returns the refresh token in the request's cookie, "" for none.
func (r Request) RefreshCookie() string {
	if n := r.names(); n != nil {
		return string(r.Header.Cookie(n.refresh))
	}
	return ""
}

// HasCSRFCookie reports whether the request has a session's CSRF cookie, which outlives the cookie with the access token.
func (r Request) HasCSRFCookie() bool {
	n := r.names()
	return n != nil && len(r.Header.Cookie(n.csrf)) > 0
}

// ConsoleCSRFCookie returns the CSRF token in the console's cookie, "" for none.
func (r Request) ConsoleCSRFCookie() string {
	return string(r.Header.Cookie(r.Rules.console.csrf))
}

// DropCookies tells the browser to forget the session that a cookie authorised.
func (r Request) DropCookies() {
	if n := r.names(); n != nil && r.ByCookie {
		r.setCookie(n.access, "", "/", 0, true)
		r.setCookie(n.refresh, "", refreshPath, 0, true)
		r.setCookie(n.csrf, "", "/", 0, false)
	}
}

// setCookie sets a cookie until expires, in Unix milliseconds; 0 removes it.
func (r Request) setCookie(name, value, path string, expires int64, httpOnly bool) {
	var k fasthttp.Cookie
	k.SetKey(name)
	k.SetValue(value)
	k.SetPath(path)
	k.SetHTTPOnly(httpOnly)
	// The console works without a public_url, so its page says whether it came over HTTPS.
	k.SetSecure(r.names().secure || r.FromConsole && bytes.HasPrefix(r.Header.Get(header.Origin), []byte("https://")))
	k.SetSameSite(fasthttp.CookieSameSiteStrictMode)
	if left := time.UnixMilli(expires).Sub(r.Now); expires > 0 && left >= time.Second {
		k.SetMaxAge(int(left / time.Second))
	} else {
		k.SetExpire(fasthttp.CookieExpireDelete)
	}
	r.HTTP.Response.Header.SetCookie(&k)
}

const cookieOAuth = "sluice-oauth-"

// OAuthCookiePrefix returns how the names of the cookies of unfinished sign-ins begin.
func (b *Rules) OAuthCookiePrefix() string {
	if b.https {
		return "__Host-" + cookieOAuth
	}
	return cookieOAuth
}

// SetSession puts a session's tokens into cookies and returns its CSRF token. The times are Unix milliseconds. Cookie sessions
// must be on.
func (r Request) SetSession(sessionID, access, refresh string, expires, refreshExpires int64) (csrf string, err error) {
	keys, err := r.Rules.credentials.Secrets()
	if err != nil {
		return "", err
	}
	n, csrf := r.names(), keys.CSRFToken(sessionID)
	r.setCookie(n.access, access, "/", expires, true)
	r.setCookie(n.refresh, refresh, refreshPath, refreshExpires, true)
	// This one is for the page's scripts, and as long-lived as the session.
	r.setCookie(n.csrf, csrf, "/", refreshExpires, false)
	return csrf, nil
}
