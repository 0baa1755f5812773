// Package browser implements what only web pages need: CORS, security headers, session cookies and their protection against CSRF.
//
// [Rules] are the same for all requests, and a [Request] applies them to one. The package edge decides which requests they apply to.
package browser

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/authapi/web/header"
)

// Rules say which pages may call the API and what its cookies are named. They are safe for concurrent use.
type Rules struct {
	credentials *credential.Store
	cors        *web.CORS
	cookies     *cookieNames
	console     *cookieNames
	origin      string // of PublicURL, "" without one
	https       bool
	providers   atomic.Bool
}

// New returns the rules for an API with these settings.
func New(credentials *credential.Store, auth apiconfig.Auth, http apiconfig.HTTP) *Rules {
	https, cookies := strings.HasPrefix(strings.ToLower(http.PublicURL), "https://"), auth.CookieSessions
	return &Rules{
		credentials: credentials, cors: web.NewCORS(http.CORS, cookies), origin: originOf(http.PublicURL), https: https,
		cookies: newCookieNames(cookieAccess, cookies, https), console: newCookieNames(console.CookiePrefix, true, https),
	}
}

// Request is one request under the Rules. It is valid until the request's handler returns.
type Request struct {
	Rules  *Rules
	HTTP   *fasthttp.RequestCtx
	Header *header.Request
	Now    time.Time
	// FromConsole says that the console makes the request, so that its cookies count.
	FromConsole bool
	// ByCookie says that the credential came in a cookie, which the browser sends by itself.
	ByCookie bool
}

// HTTPS reports whether clients reach the API over TLS.
func (b *Rules) HTTPS() bool { return b.https }

// SetProviders records whether any sign-in provider is configured. If so, pages may send cookies, because linking an identity
// needs one.
func (b *Rules) SetProviders(configured bool) { b.providers.Store(configured) }

// CORS returns the CORS rules that apply to a request, nil for none. own are those of its gateway route, which may be nil.
func (b *Rules) CORS(own *web.CORS) *web.CORS {
	if own != nil {
		return own
	}
	return b.cors
}

// Hides reports whether a browser hides the response from a page of origin that has called host. own is as for [Rules.CORS].
func (b *Rules) Hides(own *web.CORS, origin, host []byte) bool {
	if len(origin) == 0 || originHasHost(origin, host) || string(origin) == b.origin {
		return false
	}
	x := b.CORS(own)
	return x == nil || !x.Allows(origin)
}

// WriteCORS lets an allowed origin read the response. That includes errors, so that the page can show the reason. own is as for
// [Rules.CORS].
func (b *Rules) WriteCORS(h *fasthttp.ResponseHeader, own *web.CORS, origin []byte) {
	if x := b.CORS(own); x != nil {
		x.WriteAnswer(h, origin, own == nil && b.providers.Load())
	}
}

// Headers that keep a browser from doing more with a response than reading it. The API serves nothing that should be
// shown, framed, sniffed or run.
var (
	headerNosniff   = []byte("X-Content-Type-Options")
	headerCSP       = []byte("Content-Security-Policy")
	headerFrame     = []byte("X-Frame-Options")
	headerReferrer  = []byte("Referrer-Policy")
	headerHSTS      = []byte("Strict-Transport-Security")
	valueNosniff    = []byte("nosniff")
	valueCSP        = []byte("default-src 'none'; frame-ancestors 'none'")
	valueDeny       = []byte("DENY")
	valueNoReferrer = []byte("no-referrer")
	valueHSTS       = []byte("max-age=31536000")
)

// WriteSecurity sets the security headers of one of Sluice's own responses. A page of the console brings most of them itself.
func (b *Rules) WriteSecurity(h *fasthttp.ResponseHeader, page bool) {
	if !page {
		h.SetCanonical(headerNosniff, valueNosniff)
		h.SetCanonical(headerCSP, valueCSP)
		h.SetCanonical(headerFrame, valueDeny)
		h.SetCanonical(headerReferrer, valueNoReferrer)
	}
	if b.https {
		h.SetCanonical(headerHSTS, valueHSTS)
	}
}

// originOf returns the origin of a URL as browsers spell it, or "" if the URL has no scheme.
func originOf(url string) string {
	scheme, rest, ok := strings.Cut(url, "://")
	if !ok {
		return ""
	}
	host, _, _ := strings.Cut(rest, "/")
	scheme, host = strings.ToLower(scheme), strings.ToLower(host)
	switch scheme {
	case "https":
		host = strings.TrimSuffix(host, ":443")
	case "http":
		host = strings.TrimSuffix(host, ":80")
	}
	return scheme + "://" + host
}
