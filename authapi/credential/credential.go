// Package credential creates, verifies and caches tokens and API keys.
//
// Start with [New], [Store.Remembered] and [Store.Lookup]. Only [Store.Identify] determines a credential's type. [Tokens] issues
// and verifies access tokens. [Secrets] creates refresh tokens and CSRF tokens. [Store.NewKey] creates an API key.
//
// A cache hit allocates nothing, and locks only one shard of a cache. Keys and tokens have a cache each, so that tokens, which are
// large and easy to create, cannot evict keys.
//
// A cached credential is valid until one of its dependencies changes ([state.Dependency], remember.go). The state notes what has
// changed before it increments its epoch, and each request reads the epoch. So a revocation takes effect as soon as this node has
// applied it, and other credentials stay cached. A lookup reads the epoch before the records. So if a change happens meanwhile, its
// result is already out of date when it enters the cache, and is never used.
//
// A token's whole header selects the signing key, and the key decides the algorithm. So a token cannot choose how it is
// verified.
//
// The cache holds only valid credentials. A cache of failures would have to be cleared for every new key, because a key must
// work on all nodes immediately. The limit per address already caps the cost of failures.
//
// A change of the settings does not increment the epoch. A cached key contains no settings: each request applies the current ones to
// it. A token's entry carries the number of its policy set, and is looked up again if another set is in force.
//
// The formats are described in keyformat.go, token.go and refreshtoken.go. The state holds only hashes of API keys and refresh
// tokens.
package credential

import (
	"cmp"
	"fmt"
	"log/slog"

	"sluice/authapi/apiconfig"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/warning"
	"sluice/raftfsm/state"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State  replica.State
	Limits policy.Limits
	Sealer Sealer

	IssuerDir   string            // where the keys of other issuers are stored; "": they are not stored
	IssuerPeers issuer.AskPeers   // may be nil
	Logger      *slog.Logger      // nil: discards
	Warnings    *warning.Recorder // may be nil

	Auth apiconfig.Auth
	HTTP apiconfig.HTTP
}

// Store finds out who owns a key or a token, and caches the result. It is safe for concurrent use.
type Store struct {
	cfg    Config
	state  replica.State
	limits policy.Limits

	tokens  *Tokens
	issuers *issuer.Registry
	refresh refreshKeyHolder

	keys         *cache[packedKey]
	tokenEntries *cache[*Entry]
	// importedPrefixes has the prefixes of imported keys in other formats.
	importedPrefixes [][]byte
}

// New returns the Store for cfg. It starts no goroutines.
func New(cfg Config) (*Store, error) {
	if problem := KeyPrefixProblem(cmp.Or(cfg.Auth.KeyPrefix, DefaultKeyPrefix)); problem != "" {
		return nil, fmt.Errorf("key prefix %q: %s", cfg.Auth.KeyPrefix, problem)
	}
	s := &Store{
		cfg: cfg, state: cfg.State, limits: cfg.Limits,
		refresh: refreshKeyHolder{state: cfg.State, sealer: cfg.Sealer},
	}
	keyBytes, tokenBytes, _ := cfg.Auth.CacheShares()
	s.keys, s.tokenEntries = newCache[packedKey](keyBytes), newCache[*Entry](tokenBytes)
	for _, prefix := range cfg.Auth.ImportedKeyPrefixes {
		s.importedPrefixes = append(s.importedPrefixes, []byte(prefix))
	}
	s.tokens = newTokens(cfg)
	s.issuers = issuer.New(issuer.Config{
		Own: s.tokens.issuer, Dir: cfg.IssuerDir, Peers: cfg.IssuerPeers, Logger: cfg.Logger, Warnings: cfg.Warnings, NoCache: cfg.Auth.NoCredentialCache,
	})
	return s, nil
}

// Sealer encrypts secrets at rest: signing keys, and stored responses that contain keys or tokens.
type Sealer interface {
	// Seal encrypts plaintext and binds it to purpose.
	Seal(purpose string, plaintext []byte) ([]byte, error)
	// Open decrypts a value that was sealed for the same purpose. Its error does not tell whether key or purpose was wrong.
	Open(purpose string, sealed []byte) ([]byte, error)
	// Reseal re-encrypts a value with the current key. It returns nil if that key has sealed the value already. It fails as
	// Open does.
	Reseal(purpose string, sealed []byte) ([]byte, error)
	// Use makes the key that sealed this value the current key. If that key is not held, it fails as Open does.
	Use(purpose string, sealed []byte) error
	// Keys returns how many keys are held.
	Keys() int
}

// Method is how a request authenticated. Its value is what X-Auth-Method and /auth/me show.
type Method string

// The methods of authentication.
const (
	MethodAnonymous Method = "anonymous"
	MethodAPIKey    Method = "api_key"
	MethodJWT       Method = "jwt"
)

// Principal identifies the caller of a request. It must not be changed. It and its Scopes are valid only during the request, but its
// strings may be kept.
type Principal struct {
	Method         Method
	UserID         string   // JWT: the user; key: ""
	SessionID      string   // JWT
	KeyID          string   // key
	Owner          string   // key: its stored owner, which bounds what it manages; "" for none. See CountedOwner.
	Environment    string   // key: EnvLive or EnvTest
	OrganizationID string   // key: its organization; JWT: the one chosen at sign-in, or the personal one
	Scopes         []string // key: granted; JWT: nil (the role decides)
	ExpiresAt      int64    // Unix milliseconds; 0: never
	TokenID        string   // jti of a user's or a key's token
	// SelfService means that scopes.self_service applies: the settings have that list, and the organization is not a seller.
	SelfService bool
	// Foreign is set for a token of another issuer. Then all ids above are empty, so that no handler can take it for an account.
	// If the token names a seller's owner, it does have OrganizationID, Owner and Environment like a key.
	Foreign *issuer.Token
}

// CountedOwner returns the owner that applications, policies, usage and records get, or "".
func (p *Principal) CountedOwner() string {
	if p.SelfService {
		return p.OrganizationID
	}
	return p.Owner
}

// IsTest reports whether the credential is a test key, or a token that was issued for one.
func (p *Principal) IsTest() bool { return p.Environment == EnvTest }

// Sees reports whether a key with this owner and environment is visible to p, assuming that the key is in p's organization.
func (p *Principal) Sees(owner, environment string) bool {
	return state.KeyBounds{Owner: p.Owner, TestOnly: p.IsTest()}.Sees(&state.APIKey{Owner: owner, Environment: environment})
}

// Anonymous is the principal of every request without a credential.
var Anonymous = &Principal{Method: MethodAnonymous}

// Tokens returns the service that issues and verifies access tokens.
func (s *Store) Tokens() *Tokens { return s.tokens }

// Secrets returns the keys that are derived from the cluster's secret. The error is state.ErrUnavailable until the cluster has one.
func (s *Store) Secrets() (*Secrets, error) { return s.refresh.get() }
