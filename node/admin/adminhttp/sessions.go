package adminhttp

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/node/admin/consolesession"
	"sluice/node/adminapi"
	"sluice/node/base/netname"
	"sluice/node/config/privilege"
)

// How the console's sessions get their rights. Package consolesession keeps the sessions themselves.

// cookieName differs between clusters, because the ports of one host share their cookies.
func (a *Access) cookieName(r *http.Request) string {
	name := console.CookiePrefix + "-operator-" + a.sessions.Fingerprint(nil)[:6]
	if r.TLS != nil {
		return "__Host-" + name
	}
	return name
}

// setCookie sets the session's cookie. A negative maxAge removes it.
func (a *Access) setCookie(w http.ResponseWriter, r *http.Request, value string, maxAge int) {
	http.SetCookie(w, &http.Cookie{
		Name: a.cookieName(r), Value: value, Path: "/", MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"), // a proxy may have ended the TLS
	})
}

// usesSession reports whether the call relies on a session of the console, valid or not.
func (a *Access) usesSession(r *http.Request) bool {
	return a.sessions != nil && r.Header.Get("Authorization") == "" &&
		(r.Header.Get(console.ModeHeader) == console.Mode || len(r.CookiesNamed(a.cookieName(r))) > 0)
}

// session returns the call's session and what it may do on this node now.
func (a *Access) session(r *http.Request) (s consolesession.Session, rights privilege.Token, ok bool) {
	if !a.usesSession(r) {
		return s, rights, false
	}
	for _, cookie := range r.CookiesNamed(a.cookieName(r)) {
		if s, ok = a.sessions.Session(r.Context(), cookie.Value); ok {
			rights = a.rights(r, s.Grant)
			return s, rights, rights.Role != adminapi.Open
		}
	}
	return s, rights, false
}

// grant describes the caller with this token, or a local caller if the token is the zero value.
func (a *Access) grant(r *http.Request, token privilege.Token) consolesession.Grant {
	if token.Digest == (privilege.Token{}).Digest {
		return consolesession.Grant{Name: operatorName(r, token), Role: int(a.local)}
	}
	return consolesession.Grant{Token: a.sessions.Fingerprint(token.Digest[:]), Name: operatorName(r, token), Role: int(token.Role)}
}

// rights returns what the maker of a grant could do with this call: a session never has more.
func (a *Access) rights(r *http.Request, g consolesession.Grant) (found privilege.Token) {
	if g.Token == "" && a.localBrowser(r) {
		found.Role = a.local
	}
	for _, t := range *a.tokens.Load() {
		if t.Role > found.Role && a.sessions.Fingerprint(t.Digest[:]) == g.Token {
			found = t
		}
	}
	found.Role = min(found.Role, adminapi.Role(g.Role))
	return found
}

// localBrowser reports whether a browser reaches the listener without crossing a network. A published port hides the browser's
// address, so a container checks the host in the URL. That proves nothing about the caller, who needs a link or a session too.
func (a *Access) localBrowser(r *http.Request) bool {
	if onThisMachine(r) {
		return true
	}
	called := url.URL{Host: r.Host}
	return a.InContainer && !proxied(r) && netname.Loopback(called.Hostname())
}

// admit returns the grant of a token, or of a link if token is "". wrong says why there is none.
func (a *Access) admit(r *http.Request, token, link string) (g consolesession.Grant, wrong string) {
	if token != "" {
		t := a.tokenOf(token)
		if t.Role == adminapi.Open {
			return g, "this is not a token with the role read or operate; without a token, run `sluice console` on a node"
		}
		return a.grant(r, t), ""
	}
	g, ok := a.sessions.Redeem(r.Context(), link)
	switch {
	case !ok:
		return g, "this link has been used or has expired: `sluice console` creates a new one"
	case a.rights(r, g).Role != adminapi.Open:
		return g, ""
	case g.Token == "":
		return g, "this link was created without a token, so it works only on the node's machine or through a tunnel to it: sign in with a token"
	}
	return g, "the token that created this link has neither the role read nor operate on this node"
}

// wrongOrigin reports whether a page other than the console may have made the call. SameSite does not tell ports or subdomains
// apart. Browsers name the origin of every change, so a change by cookie must have one.
func (a *Access) wrongOrigin(r *http.Request, need adminapi.Role) bool {
	origin := r.Header.Get("Origin")
	foreign := console.Foreign(r.Header.Get("Sec-Fetch-Site"), origin, r.Host)
	byCookie := need != adminapi.Open && a.usesSession(r)
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return byCookie && foreign
	}
	return foreign || byCookie && origin == ""
}

// Session returns the console session of a call, and its role on this node. ok is false if the call has no valid session.
func (a *Access) Session(r *http.Request) (s consolesession.Session, role adminapi.Role, ok bool) {
	s, rights, ok := a.session(r)
	return s, rights.Role, ok
}

// SignIn begins a session for a token, or for a link if token is "", and sets its cookie.
func (a *Access) SignIn(w http.ResponseWriter, r *http.Request, token, link string) (consolesession.Session, adminapi.Role, error) {
	grant, wrong := a.admit(r, token, link)
	if wrong != "" {
		a.count(r, refusedToken)
		return consolesession.Session{}, adminapi.Open, web.NewAdminProblem(http.StatusUnauthorized, "invalid_credential", wrong)
	}
	s, cookie := a.sessions.Begin(grant)
	role := a.rights(r, grant).Role
	a.setCookie(w, r, cookie, int(consolesession.SessionLife.Seconds()))
	a.log.Info("operator signed in to the console", "operator", s.Name, "role", role.String(), "caller", r.RemoteAddr)
	return s, role, nil
}

// SignOut removes the cookie, and ends the call's session on all nodes.
func (a *Access) SignOut(w http.ResponseWriter, r *http.Request) {
	a.setCookie(w, r, "", -1)
	for _, cookie := range r.CookiesNamed(a.cookieName(r)) {
		if s, ok := a.sessions.Session(r.Context(), cookie.Value); ok { // even without rights here, it may have some on other nodes
			a.sessions.End(r.Context(), s)
		}
	}
}

// NewLink returns the code of a link that signs a browser in once, with the caller's role.
func (a *Access) NewLink(r *http.Request) (code string, expires time.Time, err error) {
	if a.usesSession(r) { // otherwise a session could renew itself for ever
		return "", expires, web.NewAdminProblem(http.StatusForbidden, "forbidden", "a session of the console cannot create links: run `sluice console`")
	}
	if code, expires, err = a.sessions.NewLink(a.grant(r, a.sentToken(r))); err != nil {
		return "", expires, web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", err.Error())
	}
	return code, expires, nil
}
