package credential

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// MaxTokenTTL is the longest lifetime (exp-iat) that Verify accepts, and so the maximum of Config.TokenTTL. Verify does not use
// the configured lifetime, so that changing it node by node invalidates no token.
const MaxTokenTTL = 24 * time.Hour

const (
	// maxTokenLen bounds a token before anything in it is looked at, in bytes.
	maxTokenLen = 2048
	// maxIssuedAhead is how far in the future iat may be: clocks of nodes differ. exp has no leeway.
	maxIssuedAhead = 30 * time.Second
	// defaultIssuer is iss and aud if no public URL is configured.
	defaultIssuer = "sluice"
	// OwnClient is the client_id of every user's token: people sign in by the API of this server, and not through a client of OAuth.
	OwnClient = "sluice"
	// UnverifiedAudience is aud in the tokens of a locked account, so that services which verify tokens themselves refuse them. Sluice
	// reads the account instead, so here such a token works as soon as the address is verified.
	UnverifiedAudience = "urn:sluice:email-unverified"
	// DisabledAudience is like UnverifiedAudience for the tokens of a session in a disabled organization.
	DisabledAudience = "urn:sluice:organization-disabled"
)

// Claims is what a verified access token says.
type Claims struct {
	UserID         string
	SessionID      string
	OrganizationID string // that the token speaks for
	TokenID        string
	IssuedAt       int64 // Unix milliseconds
	ExpiresAt      int64 // Unix milliseconds
	// Key is set instead of UserID and SessionID if the token was made from an API key.
	Key *KeyClaims
}

var (
	// ErrTokenInvalid means that the token is malformed, forged or from another issuer.
	ErrTokenInvalid = errors.New("invalid token")
	// ErrTokenExpired means that the token is genuine but has expired.
	ErrTokenExpired = errors.New("expired token")
	// ErrUnknownKey means that the token names a signing key that this node does not know (yet).
	ErrUnknownKey = errors.New("unknown signing key")
)

// accessClaims are an access token's claims on the wire. Times are whole seconds: the JWT library's own claims would take
// fractions, and numbers in quotes.
type accessClaims struct {
	Issuer         string           `json:"iss"`
	Subject        string           `json:"sub"`
	Audience       jwt.ClaimStrings `json:"aud"`
	Expires        *int64           `json:"exp"`
	Issued         *int64           `json:"iat"`
	NotBefore      *int64           `json:"nbf,omitempty"`
	ID             string           `json:"jti"`
	SessionID      string           `json:"sid,omitempty"`
	OrganizationID string           `json:"org,omitempty"`
	DisabledOrg    string           `json:"disabled_org,omitempty"` // replaces OrganizationID, which other services trust; without either, the personal one applies
	Role           string           `json:"role,omitempty"`         // for services that verify the token themselves; Sluice reads the membership
	ClientID       string           `json:"client_id,omitempty"`    // missing in tokens of older versions
	Scope          string           `json:"scope,omitempty"`        // of a key's token
	KeyScope       string           `json:"key_scope,omitempty"`    // replaces Scope for Sluice itself, if scopes.self_service has narrowed that
	Environment    string           `json:"environment,omitempty"`  // of a key's token, for services that verify it themselves
	Owner          string           `json:"owner,omitempty"`        // likewise
	Plan           string           `json:"plan,omitempty"`         // likewise
	KeyTag         string           `json:"key_tag,omitempty"`      // of a key's token
}

// These methods implement jwt.Claims.

func (c *accessClaims) GetExpirationTime() (*jwt.NumericDate, error) {
	return numericDate(c.Expires), nil
}

func (c *accessClaims) GetIssuedAt() (*jwt.NumericDate, error) { return numericDate(c.Issued), nil }

func (c *accessClaims) GetNotBefore() (*jwt.NumericDate, error) { return numericDate(c.NotBefore), nil }

func (c *accessClaims) GetIssuer() (string, error) { return c.Issuer, nil }

func (c *accessClaims) GetSubject() (string, error) { return c.Subject, nil }

func (c *accessClaims) GetAudience() (jwt.ClaimStrings, error) { return c.Audience, nil }

func numericDate(seconds *int64) *jwt.NumericDate {
	if seconds == nil {
		return nil
	}
	return &jwt.NumericDate{Time: time.Unix(*seconds, 0)}
}

// verifiedSlots is how many good tokens are remembered: 128 KiB of pointers, and some 300 bytes for each token in use.
const verifiedSlots = 1 << 14

// verified is a token whose form, signature and claims were good. That holds as long as its key and its time do.
type verified struct {
	hash   [sha256.Size]byte // of the token as sent
	header string            // which key
	claims Claims
}

// Tokens makes and verifies access tokens. Safe for concurrent use.
type Tokens struct {
	ringHolder
	issuer  string
	ttl     time.Duration
	noCache bool
	// seen spares the signature (some 90 µs for an asymmetric one) when the caller's own cache was emptied by a change
	// that has nothing to do with the token. Each hash has one slot; losing it costs one verification.
	seen [verifiedSlots]atomic.Pointer[verified]
}

func newTokens(cfg Config) *Tokens {
	issuer := cmp.Or(strings.TrimSuffix(cfg.HTTP.PublicURL, "/"), defaultIssuer)
	return &Tokens{
		ringHolder: ringHolder{state: cfg.State, sealer: cfg.Sealer}, noCache: cfg.Auth.NoCredentialCache,
		issuer: issuer, ttl: max(min(cfg.Auth.TokenTTL, MaxTokenTTL), time.Second),
	}
}

// Holder is whom an access token is for. Other services check only the token's claims, so it has what they must not miss.
type Holder struct {
	UserID, SessionID, OrganizationID string

	Role       string // the user's role in the organization
	Deadline   int64  // when the session ends, in Unix milliseconds; the token expires by then
	MustVerify bool   // the account is locked until its address is verified; the token gets UnverifiedAudience
	Disabled   bool   // the organization is disabled; the token gets DisabledAudience, and neither org nor role
}

// IssueFor returns a new access token. expiresAt is in Unix milliseconds, rounded down to a second. The error is
// state.ErrUnavailable if the cluster has no signing key yet.
func (t *Tokens) IssueFor(h Holder, now time.Time) (token string, expiresAt int64, err error) {
	ring, err := t.current()
	if err != nil {
		return "", 0, err
	}
	key := ring.signer(now.UnixMilli())
	if key == nil {
		return "", 0, state.ErrUnavailable
	}
	issued, expires := now.Unix(), min(now.Unix()+int64(t.ttl/time.Second), h.Deadline/1000)
	claims := &accessClaims{
		Issuer: t.issuer, Subject: h.UserID, Audience: jwt.ClaimStrings{t.issuer}, Expires: &expires, Issued: &issued,
		ID: web.NewID(web.IDToken, now), SessionID: h.SessionID, OrganizationID: h.OrganizationID, Role: h.Role, ClientID: OwnClient,
	}
	if h.Disabled {
		claims.Audience[0], claims.DisabledOrg, claims.OrganizationID, claims.Role = DisabledAudience, h.OrganizationID, "", ""
	}
	if h.MustVerify {
		claims.Audience[0] = UnverifiedAudience
	}
	token, err = key.token(claims)
	return token, expires * 1000, err
}

// token signs the claims.
func (k *signingKey) token(claims *accessClaims) (string, error) {
	tok := jwt.NewWithClaims(k.method, claims)
	tok.Header["kid"] = k.record.ID
	tok.Header["typ"] = tokenType
	token, err := tok.SignedString(k.sign)
	if err != nil {
		return "", fmt.Errorf("sign token: %w", err)
	}
	return token, nil
}

// Verify checks a token completely: form, key, signature, and every claim. It does not look at the session. Errors:
// ErrTokenInvalid, ErrTokenExpired, ErrUnknownKey, or the store's.
//
// With ErrTokenExpired, the claims still name the session and its user, because the token is enough to end that session.
func (t *Tokens) Verify(raw []byte, now time.Time) (Claims, error) {
	if len(raw) > maxTokenLen {
		return Claims{}, ErrTokenInvalid
	}
	ring, err := t.current()
	if err != nil {
		return Claims{}, err
	}
	if t.noCache {
		cl, _, err := t.verifyFully(ring, raw, now)
		return cl, err
	}
	hash := sha256.Sum256(raw)
	slot := &t.seen[binary.LittleEndian.Uint64(hash[:])%verifiedSlots]
	if v := slot.Load(); v != nil && v.hash == hash && v.claims.ExpiresAt > now.UnixMilli() {
		if key := ring.byHeader[v.header]; key != nil && key.verifiesAt(now.UnixMilli()) {
			return v.claims, nil
		}
	}
	cl, key, err := t.verifyFully(ring, raw, now)
	if err == nil {
		slot.Store(&verified{hash: hash, header: key.header, claims: cl})
	}
	return cl, err
}

// verifiedUntil returns when the key that has signed a valid token stops verifying, in Unix milliseconds.
func (t *Tokens) verifiedUntil(raw []byte) (int64, error) {
	ring, err := t.current()
	if err != nil {
		return 0, err
	}
	header, _, _ := bytes.Cut(raw, []byte("."))
	switch key := ring.byHeader[string(header)]; {
	case key == nil: // it has just been removed
		return 0, nil
	case key.record.VerifiesTo == 0:
		return Never, nil
	default:
		return key.record.VerifiesTo, nil
	}
}

// verifyFully is Verify without the cache. For a valid token it also returns the key.
func (t *Tokens) verifyFully(ring *keyring, raw []byte, now time.Time) (Claims, *signingKey, error) {
	header, _, _ := bytes.Cut(raw, []byte("."))
	key := ring.byHeader[string(header)]
	switch {
	case !TokenForm(raw):
		return Claims{}, nil, ErrTokenInvalid
	case key == nil && couldBeOurs(string(header), ring):
		return Claims{}, nil, ErrUnknownKey
	case key == nil || !key.verifiesAt(now.UnixMilli()):
		return Claims{}, nil, ErrTokenInvalid
	}
	cl, err := t.verifyWith(key, string(raw), now)
	return cl, key, err
}

// verifyWith verifies the signature and the claims of a token of key.
func (t *Tokens) verifyWith(key *signingKey, token string, now time.Time) (Claims, error) {
	var ac accessClaims
	_, err := jwt.NewParser(
		jwt.WithValidMethods([]string{key.record.Algorithm}),
		jwt.WithStrictDecoding(),
		jwt.WithExpirationRequired(),
		jwt.WithTimeFunc(func() time.Time { return now }),
	).ParseWithClaims(token, &ac, func(*jwt.Token) (any, error) { return key.verify, nil })
	switch {
	case !web.SameButLoopbackPort(t.issuer, ac.Issuer) || len(ac.Audience) != 1,
		ac.Audience[0] != ac.Issuer && ac.Audience[0] != UnverifiedAudience && ac.Audience[0] != DisabledAudience:
		return Claims{}, ErrTokenInvalid
	case errors.Is(err, jwt.ErrTokenExpired): // the library checks claims after the signature only
		return Claims{UserID: ac.Subject, SessionID: ac.SessionID}, ErrTokenExpired
	case err != nil || ac.Issued == nil:
		return Claims{}, ErrTokenInvalid
	}
	cl := Claims{UserID: ac.Subject, SessionID: ac.SessionID, OrganizationID: cmp.Or(ac.OrganizationID, ac.DisabledOrg), TokenID: ac.ID}
	if ac.KeyTag != "" {
		cl.UserID, cl.Key = "", &KeyClaims{ID: ac.Subject, Scope: cmp.Or(ac.KeyScope, ac.Scope), tag: ac.KeyTag}
	}
	return cl.plausible(*ac.Issued, *ac.Expires, now)
}

// plausible adds the times, given in seconds, to signed claims. It returns ErrTokenInvalid for claims that Sluice would never
// sign.
func (cl Claims) plausible(issued, expires int64, now time.Time) (Claims, error) {
	const maxUnix = 1 << 40 // keeps the sums below from overflowing
	switch {
	case issued < 0 || issued > now.Unix()+int64(maxIssuedAhead/time.Second),
		expires > maxUnix,
		expires-issued > int64(MaxTokenTTL/time.Second),
		expires <= issued,
		cl.Key == nil && !strings.HasPrefix(cl.UserID, web.IDUser+"_"),
		cl.Key == nil && !strings.HasPrefix(cl.SessionID, web.IDSession+"_"),
		cl.TokenID == "":
		return Claims{}, ErrTokenInvalid
	}
	cl.IssuedAt, cl.ExpiresAt = issued*1000, expires*1000
	return cl, nil
}

// base64URL are the characters of base64url: a token has hundreds of them, and each is looked at.
var base64URL = func() (is [256]bool) {
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_" {
		is[c] = true
	}
	return is
}()

// TokenForm reports whether b is three parts of unpadded base64url. Go's decoder alone would skip line breaks.
func TokenForm(b []byte) bool {
	dots, part := 0, 0
	for _, c := range b {
		switch {
		case c == '.':
			if part == 0 {
				return false
			}
			dots++
			part = 0
		case base64URL[c]:
			part++
		default:
			return false
		}
	}
	return dots == 2 && part > 0
}

// couldBeOurs reports whether a header that no key of ring has is the header of a key that this node may yet learn of.
func couldBeOurs(header string, ring *keyring) bool {
	b, err := base64.RawURLEncoding.Strict().DecodeString(header)
	if err != nil {
		return false
	}
	var h struct {
		Algorithm string `json:"alg"`
		KeyID     string `json:"kid"`
	}
	if json.Unmarshal(b, &h) != nil || len(h.KeyID) != keyIDLen || !slices.Contains([]string{AlgHS256, algEdDSA, AlgES256}, h.Algorithm) {
		return false
	}
	for _, k := range ring.keys {
		if k.record.ID == h.KeyID {
			return false // known, with another algorithm
		}
	}
	return strings.Trim(h.KeyID, "0123456789abcdef") == "" && header == tokenHeader(h.Algorithm, h.KeyID)
}

// ForeignType reports whether token is a JWT whose type is not that of an access token, such as a provider's id_token. Its
// holder must not be told that it was revoked (RFC 7009, section 2.2.1).
func ForeignType(token string) bool {
	if len(token) > maxTokenLen || !TokenForm([]byte(token)) {
		return false
	}
	header, _, _ := strings.Cut(token, ".")
	b, err := base64.RawURLEncoding.Strict().DecodeString(header)
	if err != nil {
		return false
	}
	var h struct {
		Type string `json:"typ"`
	}
	if json.Unmarshal(b, &h) != nil || h.Type == "" {
		return false
	}
	return !strings.EqualFold(strings.TrimPrefix(strings.ToLower(h.Type), "application/"), tokenType)
}
