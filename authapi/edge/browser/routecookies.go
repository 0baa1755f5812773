package browser

import (
	"bytes"
	"net/http"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/authapi/web/header"
)

// GuardRoute refuses a request to a configured route if another site may have made the browser send it with the session's cookie. host is
// that of the client's request, also in a check.
//
// Unlike CheckCSRF it checks the Origin of safe methods too. A WebSocket handshake is a GET, and a proxy may hide from the check that it is
// a handshake. And an upstream's CORS headers may let any page read the response.
func (r Request) GuardRoute(need *route.Requirement, sessionID string, host []byte) error {
	if sessionID == "" {
		return credential.Invalid("the cookie does not contain a session; send other credentials in a header")
	}
	h := r.Header
	origin := h.Get(header.Origin)
	if len(origin) > 0 || h.Has(header.SecWebSocketKey) || web.EqualFold(h.Get(header.Upgrade), "websocket") {
		own := need.Route
		listed := own.CORS != nil && own.Settings.CORS.Credentials && own.CORS.Allows(origin)
		if !listed && !r.Rules.ownOrigin(origin, host) {
			return web.NewProblem(http.StatusForbidden, "csrf_failed", "with a session's cookie, Origin must be that of public_url or one of cors.origins")
		}
	}
	if need.Safe {
		return nil
	}
	return r.Rules.checkCSRFToken(h, sessionID)
}

// GuardBasic refuses a request with HTTP Basic that comes from a page of another origin. A browser remembers the password, and adds it
// to the requests of any page. host is as for GuardRoute.
func (r Request) GuardBasic(to *route.CompiledRoute, host []byte) error {
	origin := r.Header.Get(header.Origin)
	lists := func(cors *web.CORS) bool { return cors != nil && cors.Allows(origin) }
	if len(origin) == 0 || originHasHost(origin, host) || lists(to.CORS) || lists(r.Rules.cors) {
		return nil
	}
	return web.NewProblem(http.StatusForbidden, "csrf_failed", "with HTTP Basic, Origin must be the request's own host or one of cors.origins")
}

// originHasHost reports whether an origin has this host and port. Unlike an origin, host may name the scheme's default port.
func originHasHost(origin, host []byte) bool {
	if name, ok := bytes.CutPrefix(origin, []byte("https://")); ok {
		return bytes.EqualFold(name, bytes.TrimSuffix(host, []byte(":443")))
	}
	name, ok := bytes.CutPrefix(origin, []byte("http://"))
	return ok && bytes.EqualFold(name, bytes.TrimSuffix(host, []byte(":80")))
}

// WithoutCookies returns the value of a Cookie header without the cookies of sessions and sign-ins. It is empty if there are no others.
// The other cookies stay as they are, even if they are not well-formed.
func (b *Rules) WithoutCookies(line []byte) []byte {
	if !bytes.Contains(line, []byte(cookieAccess)) { // which is part of all their names
		return line
	}
	var kept []string
	for pair := range strings.SplitSeq(string(line), ";") {
		name, _, _ := strings.Cut(pair, "=")
		if !b.ownCookie(strings.TrimSpace(name)) {
			kept = append(kept, pair)
		}
	}
	return []byte(strings.Trim(strings.Join(kept, ";"), "; \t"))
}

func (b *Rules) ownCookie(name string) bool {
	n := b.cookies
	return n != nil && (name == n.access || name == n.refresh || name == n.csrf) || strings.HasPrefix(name, b.OAuthCookiePrefix()) ||
		console.IsCookie(name)
}
