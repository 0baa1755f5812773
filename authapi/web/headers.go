package web

import (
	"bytes"
	"net/http"
)

// Header names and values, in the spelling that clients see.
var (
	HeaderRequestID    = []byte("X-Request-Id")
	HeaderErrorCode    = []byte("X-Error-Code")
	HeaderLimit        = []byte("X-RateLimit-Limit")
	HeaderBalance      = []byte("X-Balance-Remaining")
	HeaderRemaining    = []byte("X-RateLimit-Remaining")
	HeaderReset        = []byte("X-RateLimit-Reset")
	HeaderWindow       = []byte("X-RateLimit-Window")
	HeaderPolicy       = []byte("RateLimit-Policy")
	HeaderRateLimit    = []byte("RateLimit")
	HeaderRetryAfter   = []byte("Retry-After")
	HeaderDebug        = []byte("X-RateLimit-Debug")
	HeaderCacheControl = []byte("Cache-Control")
	HeaderChallenge    = []byte("WWW-Authenticate") // fasthttp would write Www-Authenticate
	ValueNoStore       = []byte("no-store")
	ValueWaited        = []byte("waited=1")
	ValueNotWaited     = []byte("waited=0")
	TypeJSON           = []byte("application/json")
	TypeProblem        = []byte("application/problem+json")
)

// HeaderPair is an HTTP header that travels over another protocol, such as gRPC.
type HeaderPair struct{ Name, Value string }

// HeaderSetter takes the headers that this node sets, of a response or of a request to an upstream. Callers set each name only once,
// so that it need not search.
type HeaderSetter interface{ SetCanonical(key, value []byte) }

// Challenges of a 401 and 403 (RFC 6750, section 3).
const (
	ChallengeNone    = `Bearer realm="sluice"`
	ChallengeInvalid = `Bearer realm="sluice", error="invalid_token"`
)

// RetryIfStale is a value of X-Forwarded-Retry, by which nginx offers to ask another node if this one cannot decide (deploy/nginx.conf).
// It comes from a proxy that retries after a 503 by itself. The offer then applies only to a node that would serve from an old state.
const RetryIfStale = "stale"

// A node takes the offer by answering with this header and value. The gateway drops them from an upstream's answer.
const (
	HeaderAccelRedirect = "X-Accel-Redirect"
	RetryLocation       = "@sluice_retry"
)

// TwoCredentials returns the 400 for a request with two different credentials.
func TwoCredentials() *Problem {
	return NewProblem(http.StatusBadRequest, "invalid_request", "the request carries two different credentials")
}

// Bearer takes the token out of "Bearer <token>"; the scheme's case does not matter.
func Bearer(b []byte) (token []byte, ok bool) {
	const scheme = "bearer"
	if len(b) <= len(scheme) || b[len(scheme)] != ' ' {
		return nil, false
	}
	for i := range len(scheme) {
		if b[i]|0x20 != scheme[i] {
			return nil, false
		}
	}
	token = TrimSpace(b[len(scheme):])
	if len(token) == 0 || bytes.IndexByte(token, ' ') >= 0 {
		return nil, false
	}
	return token, true
}

// HeaderOwnCall marks a request that is meant for Sluice's own API. The gateway never passes it to an application.
const HeaderOwnCall = "X-Sluice-Call"
