package edge

import (
	"net/http"
	"strings"
	"sync/atomic"

	"sluice/authapi/console"
	"sluice/authapi/credential"
	"sluice/authapi/route"
	"sluice/authapi/web"
)

// Browsers holds what only web pages need: CORS, security headers, session cookies and their protection against CSRF. It is
// safe for concurrent use.
type Browsers struct {
	credentials *credential.Store
	cors        *web.CORS
	cookies     *cookieNames
	console     *cookieNames
	origin      string // of PublicURL, "" without one
	https       bool
	providers   atomic.Bool
}

// NewBrowsers returns the rules for an API at publicURL, which may be empty. cookies turns cookie sessions on.
func NewBrowsers(credentials *credential.Store, publicURL string, pages web.CORSConfig, cookies bool) *Browsers {
	https := strings.HasPrefix(strings.ToLower(publicURL), "https://")
	return &Browsers{
		credentials: credentials, cors: web.NewCORS(pages, cookies), origin: originOf(publicURL), https: https,
		cookies: newCookieNames(cookieAccess, cookies, https), console: newCookieNames(console.CookiePrefix, true, https),
	}
}

// HTTPS reports whether clients reach the API over TLS.
func (b *Browsers) HTTPS() bool { return b.https }

// SetProviders records whether any sign-in provider is configured. If so, pages may send cookies, because linking an identity
// needs one.
func (b *Browsers) SetProviders(configured bool) { b.providers.Store(configured) }

// preflight reports whether the request is a CORS preflight that Sluice answers: one for its own routes, or for a gateway route
// with CORS settings. On other routes the upstream answers. The forward-auth check treats OPTIONS like any other method.
func (b *Browsers) preflight(c *Call, end *endpoint, configured *route.Matched) bool {
	switch {
	case end == nil && configured != nil && configured.Upstreams != nil:
		c.pages = configured.CORS
		if c.pages == nil {
			return false
		}
	case b.cors == nil || end == nil || end.Any != nil:
		return false
	}
	h := &c.HTTP.Request.Header
	return string(h.Method()) == http.MethodOptions && len(h.PeekBytes(web.HeaderOrigin)) > 0 && len(h.PeekBytes(web.HeaderRequestMethod)) > 0
}

// corsList returns the CORS rules that apply to the request, nil for none.
func (b *Browsers) corsList(c *Call) *web.CORS {
	if c.pages != nil {
		return c.pages
	}
	return b.cors
}

// answerPreflight answers without a credential, because browsers send none. It spends from the limit for documents, so that it
// does not use up what the request itself will need. An origin that is not listed gets no permission.
func (b *Browsers) answerPreflight(c *Call) error {
	if err := c.takeDocument(); err != nil {
		return err
	}
	c.HTTP.SetStatusCode(http.StatusNoContent)
	b.corsList(c).WritePreflight(c.HTTP)
	return nil
}

// writeCORS lets an allowed origin read the answer. That includes errors, so that the page can show the reason.
func (b *Browsers) writeCORS(c *Call) {
	x := b.corsList(c)
	if x == nil || c.route != nil && c.route.Layer == LayerDocuments {
		return // public documents are for every page
	}
	origin := c.origin
	if origin == nil {
		origin = c.HTTP.Request.Header.PeekBytes(web.HeaderOrigin)
	}
	x.WriteAnswer(&c.HTTP.Response.Header, origin, c.pages == nil && b.providers.Load())
}

// Headers that keep a browser from doing more with an answer than reading it. The API serves nothing that should be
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

// writeSecurity sets the security headers. Only Sluice's own answers get them, not those of upstreams.
func (b *Browsers) writeSecurity(c *Call) {
	h := &c.HTTP.Response.Header
	if !c.page {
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
