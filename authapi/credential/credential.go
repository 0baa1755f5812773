// Package credential makes, checks and caches tokens and API keys.
//
// Start with [New], [Store.Remembered] and [Store.Lookup]. [Tokens] issues and verifies access tokens. [Secrets] makes
// refresh tokens and CSRF tokens. [NewKey] makes an API key.
//
// A cache hit takes no lock and allocates nothing. An [Entry] is valid for one epoch of the state and one set of policies,
// so a revocation takes effect as soon as this node has applied it.
//
// A token's whole header selects the signing key, and the key decides the algorithm. So a token cannot choose how it is
// verified.
package credential

import (
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/policy"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State  cluster.State
	Limits policy.Limits
	Sealer Sealer

	PublicURL               string        // the issuer of tokens; "": "sluice"
	TokenTTL                time.Duration // of access tokens
	ImportedKeyPrefixes     []string      // how imported keys of other forms begin; may be empty
	NoCredentialCache       bool          // look up every credential every time
	WithUsername, WithEmail bool          // look up these names of a token's user too
}

// Store finds out whose a key or a token is, and remembers the answer. It is safe for concurrent use.
type Store struct {
	cfg    Config
	state  cluster.State
	limits policy.Limits
	sealer Sealer

	tokens  *Tokens
	refresh refreshKeyHolder
	cache   *credentialCache
	// importedPrefixes is how imported keys of other forms begin.
	importedPrefixes [][]byte
}

// New returns the Store for cfg. It starts no goroutines.
func New(cfg Config) (*Store, error) {
	s := &Store{
		cfg: cfg, state: cfg.State, limits: cfg.Limits, sealer: cfg.Sealer,
		refresh: refreshKeyHolder{state: cfg.State, sealer: cfg.Sealer},
		cache:   newCredentialCache(cacheSets),
	}
	for _, prefix := range cfg.ImportedKeyPrefixes {
		s.importedPrefixes = append(s.importedPrefixes, []byte(prefix))
	}
	var err error
	if s.tokens, err = newTokens(cfg); err != nil {
		return nil, err
	}
	return s, nil
}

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

// Anonymous is everybody without a credential.
var Anonymous = &Principal{Method: MethodAnonymous}

// Tokens returns what issues and verifies access tokens.
func (s *Store) Tokens() *Tokens { return s.tokens }

// Secrets returns the keys that are derived from the cluster's secret. The error is state.ErrUnavailable until the cluster has one.
func (s *Store) Secrets() (*Secrets, error) { return s.refresh.get() }
