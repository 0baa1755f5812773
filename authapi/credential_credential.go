package authapi

// Sealer encrypts what must be kept but not read from a disk: signing keys, stored answers with one-time secrets.
type Sealer interface {
	// Seal encrypts plaintext bound to purpose; Open needs the same purpose. Open's error never tells which was wrong.
	Seal(purpose string, plaintext []byte) ([]byte, error)
	Open(purpose string, sealed []byte) ([]byte, error)
	// Reseal is what a sealed value is under the key that seals now; nil where that key sealed it. Errors are as Open's.
	Reseal(purpose string, sealed []byte) ([]byte, error)
	// Use makes the key that sealed a value the one that seals from now on. Errors are as Open's: that key is not held.
	Use(purpose string, sealed []byte) error
	// Keys is how many keys are held.
	Keys() int
}

// Method is how a request authenticated. Its text is what X-Auth-Method and /auth/me show.
type Method string

// The three ways.
const (
	MethodAnonymous Method = "anonymous"
	MethodAPIKey    Method = "api_key"
	MethodJWT       Method = "jwt"
)

// Principal is who a request comes from. It is immutable and shared between requests of the same credential.
type Principal struct {
	Method         Method
	UserID         string   // JWT: the user; key: ""
	SessionID      string   // JWT
	KeyID          string   // key
	OrganizationID string   // key: its organization; JWT: the user's personal organization
	Scopes         []string // key: granted; JWT: nil (the role decides)
	ExpiresAt      int64    // Unix milliseconds; 0: never
	TokenID        string   // JWT: jti
}

// anonymous is everybody without a credential.
var anonymous = &Principal{Method: MethodAnonymous}
