package web

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
)

// DefaultCORSMaxAge is how long a browser may remember the answer to a preflight.
const DefaultCORSMaxAge = 10 * time.Minute

// CORSConfig says which web pages may call the API from a browser, by the Fetch standard's CORS protocol.
type CORSConfig struct {
	// Origins are compared whole, as browsers spell them: "https://app.example.com". Empty: none.
	Origins []string
	MaxAge  time.Duration // 0: DefaultCORSMaxAge
}

// What preflights are told: every method and request header that the API uses. The limit headers and all else that a client needs to
// act on an answer are exposed to the page.
const (
	corsMethods = "GET, HEAD, POST, PUT, PATCH, DELETE"
	corsHeaders = "Authorization, Content-Type, Idempotency-Key, If-Match, X-API-Key, X-CSRF-Token, X-Request-Id, X-Session-Mode"
	corsExposed = "Allow, ETag, Idempotency-Replayed, RateLimit, RateLimit-Policy, Retry-After, WWW-Authenticate, X-RateLimit-Debug, X-RateLimit-Limit, " +
		"X-RateLimit-Remaining, X-RateLimit-Reset, X-RateLimit-Window, X-Request-Id, X-Should-Retry, X-Balance-Remaining"
)

// CORS is CORSConfig prepared for requests. It is nil if no page may call.
type CORS struct {
	origins     map[string]struct{}
	maxAge      []byte
	credentials bool // pages may send cookies; WriteAnswer can also allow that
	// What preflights allow, and what pages may read.
	methods, headers, exposed []byte
}

// NewCORS returns the rules for the API itself, or nil if cfg allows no origin. cookies lets pages send cookies.
func NewCORS(cfg CORSConfig, cookies bool) *CORS {
	if len(cfg.Origins) == 0 {
		return nil
	}
	x := &CORS{
		origins: make(map[string]struct{}, len(cfg.Origins)), credentials: cookies,
		methods: []byte(corsMethods), headers: []byte(corsHeaders), exposed: []byte(corsExposed),
	}
	for _, o := range cfg.Origins {
		x.origins[o] = struct{}{}
	}
	x.maxAge = strconv.AppendInt(nil, int64(cfg.MaxAge/time.Second), 10)
	return x
}

// Allows reports whether pages of this origin may call.
func (x *CORS) Allows(origin []byte) bool {
	_, ok := x.origins[string(origin)]
	return ok
}

var (
	// HeaderAllowOrigin and the following are the header names of CORS in canonical form. Do not change their bytes.
	HeaderAllowOrigin      = []byte("Access-Control-Allow-Origin")
	headerOrigin           = []byte("Origin")
	headerVary             = []byte("Vary")
	headerAllowCredentials = []byte("Access-Control-Allow-Credentials")
	headerAllowMethods     = []byte("Access-Control-Allow-Methods")
	headerAllowHeaders     = []byte("Access-Control-Allow-Headers")
	headerExposeHeaders    = []byte("Access-Control-Expose-Headers")
	headerMaxAge           = []byte("Access-Control-Max-Age")
	headerRequestHeaders   = []byte("Access-Control-Request-Headers")
	valueTrue              = []byte("true")
)

// allowedHeaders returns the headers that a page of a listed origin may send: those that are always named, and all that it asks for.
// Tracing libraries add headers to every request of a page, and the origin is what guards the API: a header that Sluice does not know
// means nothing to it. Invalid header names are left out.
func (x *CORS) allowedHeaders(asked [][]byte) []byte {
	allowed := slices.Clip(x.headers)
	listed := map[string]bool{}
	for name := range strings.SplitSeq(strings.ToLower(string(allowed)), ", ") {
		listed[name] = true
	}
	for _, line := range asked {
		for name := range bytes.SplitSeq(line, []byte{','}) {
			name = TrimSpace(name)
			if lower := strings.ToLower(string(name)); IsHeaderName(name) && !listed[lower] {
				listed[lower] = true
				allowed = append(append(allowed, ", "...), name...)
			}
		}
	}
	return allowed
}

// NewApplicationCORS returns the rules for an application behind the gateway, never nil. methods replaces the API's methods
// unless it is empty. headers and exposed are added to the API's.
func NewApplicationCORS(cfg CORSConfig, credentials bool, methods string, headers, exposed []string) *CORS {
	SetDefault(&cfg.MaxAge, DefaultCORSMaxAge)
	x := NewCORS(cfg, credentials)
	if x == nil {
		x = &CORS{}
	}
	if methods != "" {
		x.methods = []byte(methods)
	}
	x.headers = []byte(strings.Join(append([]string{corsHeaders}, headers...), ", "))
	x.exposed = []byte(strings.Join(append([]string{corsExposed}, exposed...), ", "))
	return x
}

// WritePreflight sets the headers that answer a preflight, if its origin is allowed. asked are the lines of
// Access-Control-Request-Headers.
func (x *CORS) WritePreflight(h *fasthttp.ResponseHeader, origin []byte, asked [][]byte) {
	if x.Allows(origin) {
		h.SetCanonical(headerAllowMethods, x.methods)
		h.SetCanonical(headerAllowHeaders, x.allowedHeaders(asked))
		h.SetCanonical(headerMaxAge, x.maxAge)
	}
}

// WriteAnswer sets the headers that let a page of origin read an answer. credentials allows cookies even if the rules do not.
func (x *CORS) WriteAnswer(h *fasthttp.ResponseHeader, origin []byte, credentials bool) {
	AddVary(h, headerOrigin)
	if len(origin) == 0 || !x.Allows(origin) {
		return
	}
	if len(h.PeekBytes(headerAllowHeaders)) > 0 { // of a preflight: they depend on what was asked
		h.AddBytesKV(headerVary, headerRequestHeaders)
	}
	h.SetCanonical(HeaderAllowOrigin, origin)
	h.SetCanonical(headerExposeHeaders, x.exposed)
	if x.credentials || credentials {
		h.SetCanonical(headerAllowCredentials, valueTrue)
	}
}
