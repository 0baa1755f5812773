package credential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// KeyClaims is what a token says about the API key that it was made from. Nothing is stored of such a token. Each look-up goes
// through the key, so the token spends the key's limit, never has more rights, and ends with it.
type KeyClaims struct {
	ID    string
	Scope string // separated by spaces
	tag   string // tells the key's present secret from those before a rotation
}

// ErrTooManyScopes means that the scopes do not fit into a token.
var ErrTooManyScopes = errors.New("too many scopes for one token")

// IsKey reports whether the credential is an API key itself. A key's token has the key's Method, but is sent like any token.
func (e *Entry) IsKey() bool { return e.Principal.Method == MethodAPIKey && e.madeFrom == nil }

// KeyHash returns the SHA-256 of the API key that the credential is, or was made from.
func (e *Entry) KeyHash() [32]byte {
	if e.madeFrom != nil {
		return *e.madeFrom
	}
	return e.Hash
}

// keyTag names a key's secret in public. It is keyed, because an imported key may be weak enough to be guessed from its hash.
func (k *Secrets) keyTag(hash []byte) string {
	return base64.RawURLEncoding.EncodeToString(k.Fingerprint([]byte("key tag\x00"), hash)[:12])
}

// IssueForKey makes an access token from an API key, and returns for how many seconds it is valid. The caller has checked that the
// key has the scopes. counted is what applications may take from them. Errors: ErrTooManyScopes, state.ErrUnavailable, a *web.Problem if the key ends within this second.
func (s *Store) IssueForKey(key *Entry, scope, counted string, now time.Time) (token string, seconds int64, err error) {
	secrets, err := s.Secrets()
	if err != nil {
		return "", 0, err
	}
	t, p := s.tokens, key.Principal
	ring, err := t.current()
	if err != nil {
		return "", 0, err
	}
	signer := ring.signer(now.UnixMilli())
	if signer == nil {
		return "", 0, state.ErrUnavailable
	}
	issued := now.Unix()
	expires := min(issued+int64(t.ttl/time.Second), key.ValidTo/1000)
	if expires <= issued { // clients read an expires_in of 0 as "never"
		return "", 0, Invalid("the API key has expired").Because(replica.WhyExpired)
	}
	claims := &accessClaims{
		Issuer: t.issuer, Subject: p.KeyID, Audience: jwt.ClaimStrings{t.issuer}, Expires: &expires, Issued: &issued,
		ID: web.NewID(web.IDToken, now), OrganizationID: p.OrganizationID, ClientID: p.KeyID, Scope: counted,
		Environment: p.Environment, Owner: p.CountedOwner(), Plan: key.Payer.PlanName(), KeyTag: secrets.keyTag(key.Hash[:]),
	}
	if counted != scope { // the token keeps its permissions at Sluice's own API
		claims.KeyScope = scope
	}
	token, err = signer.asymmetric().token(claims)
	if len(token) > maxTokenLen {
		return "", 0, ErrTooManyScopes
	}
	return token, expires - issued, err
}

// lookupKeyToken is lookupToken for the verified claims of a key's token.
func (s *Store) lookupKeyToken(set *policy.Settings, cl *Claims, now time.Time) (*Entry, error) {
	secrets, err := s.Secrets()
	if err != nil {
		return nil, err
	}
	key, err := s.state.Key(cl.Key.ID)
	if err != nil {
		return nil, err
	}
	if key == nil {
		return nil, ErrUnknown
	}
	for _, stored := range [][]byte{key.Hash, key.PreviousHash} {
		if len(stored) != sha256.Size || !hmac.Equal([]byte(secrets.keyTag(stored)), []byte(cl.Key.tag)) {
			continue
		}
		hash := [sha256.Size]byte(stored)
		cred, err := s.LookupKey(set, hash, now.UnixMilli())
		if err != nil {
			return nil, err
		}
		p := cred.Principal
		p.Scopes = state.ScopesWithin(strings.Fields(cl.Key.Scope), p.Scopes)
		cred.Scopes, cred.ValidTo, cred.madeFrom = strings.Join(p.Scopes, " "), min(cred.ValidTo, cl.ExpiresAt), &hash
		// A caller cannot create or rotate a key that outlives ExpiresAt. So a stolen token cannot be turned into a lasting key.
		p.TokenID, p.ExpiresAt = cl.TokenID, cred.ValidTo
		return cred, nil
	}
	return nil, ErrUnknown // the secret was replaced, or this node is behind a rotation
}

// asymmetric returns the key that signs in k's place if others must be able to verify the token.
func (k *signingKey) asymmetric() *signingKey {
	if k.published != nil {
		return k.published
	}
	return k
}

// derivePublished derives an ES256 key from an HS256 key. Every node gets the same one, and it is published, rotated and restored
// with the HS256 key. So it needs no record and no schedule.
func derivePublished(k *signingKey) (*signingKey, error) {
	if k.published != nil { // from the previous keyring
		known := *k.published
		known.record.VerifiesTo = k.record.VerifiesTo
		return &known, nil
	}
	id := sha256.Sum256([]byte(k.record.ID))
	rec := state.SigningKey{ID: hex.EncodeToString(id[:keyIDLen/2]), Algorithm: AlgES256, VerifiesTo: k.record.VerifiesTo}
	// One number in 2^32 is too large for the curve (FIPS 186-5, A.2.2). The label has spaces, so no token's signature reveals the result.
	for try := range byte(8) {
		private, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), hmacSum(k.sign.([]byte), []byte("sluice published key v1"), []byte{try}))
		if err == nil {
			return &signingKey{record: rec, method: jwt.SigningMethodES256, sign: private, verify: &private.PublicKey, header: tokenHeader(AlgES256, rec.ID)}, nil
		}
	}
	return nil, fmt.Errorf("derive an ES256 key from signing key %s: no valid candidate", k.record.ID)
}
