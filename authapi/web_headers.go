package authapi

// The header names, in the spelling that clients see.
var (
	headerRequestID    = []byte("X-Request-Id")
	headerErrorCode    = []byte("X-Error-Code")
	headerLimit        = []byte("X-RateLimit-Limit")
	headerRemaining    = []byte("X-RateLimit-Remaining")
	headerReset        = []byte("X-RateLimit-Reset")
	headerWindow       = []byte("X-RateLimit-Window")
	headerPolicy       = []byte("RateLimit-Policy")
	headerRateLimit    = []byte("RateLimit")
	headerRetryAfter   = []byte("Retry-After")
	headerDebug        = []byte("X-RateLimit-Debug")
	headerCacheControl = []byte("Cache-Control")
	headerChallenge    = []byte("WWW-Authenticate") // fasthttp would write Www-Authenticate
	valueNoStore       = []byte("no-store")
	valueWaited        = []byte("waited=1")
	valueNotWaited     = []byte("waited=0")
	typeJSON           = []byte("application/json")
	typeProblem        = []byte("application/problem+json")
)

// HeaderPair is a header of an answer that does not go out by HTTP here.
type HeaderPair struct{ Name, Value string }

// headerSetter is what request and response headers have in common here.
type headerSetter interface{ SetCanonical(key, value []byte) }

// Challenges of a 401 and 403 (RFC 6750, section 3).
const (
	challengeNone    = `Bearer realm="sluice"`
	challengeInvalid = `Bearer realm="sluice", error="invalid_token"`
)
