package credential

import (
	"bytes"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/oklog/ulid/v2"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A refresh token is "rt_" and, in base64url, session (16 bytes: the ULID of its id), generation (4, big-endian),
// secret (32) and tag (16). Only its SHA-256 is stored.
//
// The tag is an HMAC over the rest under a replicated key: so every node can tell a token that the cluster once made
// from one that was made up, long after its hash is gone. Only the former may end a session.
//
// The secret of generation n+1 is an HMAC over session, n and the secret of n, under another key. So a client that lost the
// answer gets the same successor from any node. A random successor would have to be stored: one more secret at rest for each
// session, which a lagging node would not have yet.
const (
	// RefreshPrefix begins every refresh token.
	RefreshPrefix    = "rt_"
	refreshSecretLen = 32
	refreshTagLen    = 16
	refreshSecretAt  = 16 + 4
	refreshTagAt     = refreshSecretAt + refreshSecretLen
	refreshLen       = refreshTagAt + refreshTagLen
	refreshTextLen   = len(RefreshPrefix) + (refreshLen*8+5)/6
	// RefreshKeyPurpose is the purpose that the root key of [Secrets] is sealed for.
	RefreshKeyPurpose = "refresh-key"
	// RefreshKeyLen is the length of that root key in bytes.
	RefreshKeyLen = 32
)

// Secrets holds the keys for refresh tokens, CSRF tokens, request fingerprints and unfinished OAuth sign-ins. It is immutable.
type Secrets struct {
	tag, next, fingerprint, csrf, oauth []byte

	csrfChecks sync.Pool // of *csrfCheck
}

func newSecrets(root []byte) *Secrets {
	derive := func(label string) []byte { return hmacSum(root, []byte("sluice "+label+" v1")) }
	return &Secrets{
		tag: derive("refresh tag"), next: derive("refresh successor"), fingerprint: derive("request fingerprint"), csrf: derive("csrf token"),
		oauth: derive("sign-in with a provider"),
	}
}

func hmacSum(key []byte, parts ...[]byte) []byte {
	h := hmac.New(sha256.New, key)
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(nil)
}

// refreshKeyHolder loads the Secrets, and reloads them if a restored backup has brought different ones.
type refreshKeyHolder struct {
	state  replica.State
	sealer Sealer
	loaded atomic.Pointer[loadedRefreshKeys]
}

type loadedRefreshKeys struct {
	epoch  uint64 // replica.State.Epoch() from before the read
	sealed []byte
	keys   *Secrets
}

// get returns state.ErrUnavailable until the first leader has made the cluster's secrets and this node knows them.
func (h *refreshKeyHolder) get() (*Secrets, error) {
	epoch, old := h.state.Epoch(), h.loaded.Load()
	if old != nil && old.epoch == epoch {
		return old.keys, nil
	}
	secrets, err := h.state.ClusterSecrets()
	if err != nil {
		return nil, fmt.Errorf("read cluster secrets: %w", err)
	}
	if secrets == nil {
		return nil, state.ErrUnavailable
	}
	if old != nil && bytes.Equal(old.sealed, secrets.SealedRefreshKey) {
		h.loaded.Store(&loadedRefreshKeys{epoch: epoch, sealed: old.sealed, keys: old.keys})
		return old.keys, nil
	}
	root, err := h.sealer.Open(RefreshKeyPurpose, secrets.SealedRefreshKey)
	if err != nil {
		return nil, fmt.Errorf("open refresh key: %w", err)
	}
	if len(root) < RefreshKeyLen {
		return nil, fmt.Errorf("open refresh key: %d bytes are too few", len(root))
	}
	k := newSecrets(root)
	h.loaded.Store(&loadedRefreshKeys{epoch: epoch, sealed: secrets.SealedRefreshKey, keys: k})
	return k, nil
}

// RefreshToken is a token's content, tag included.
type RefreshToken [refreshLen]byte

// First makes the token of a new session.
func (k *Secrets) First(sessionID string) (RefreshToken, error) {
	var t RefreshToken
	id, err := sessionULID(sessionID)
	if err != nil {
		return t, err
	}
	copy(t[:], id[:])
	rand.Read(t[refreshSecretAt:refreshTagAt])
	k.seal(&t)
	return t, nil
}

// Successor returns the token that follows t.
func (k *Secrets) Successor(t RefreshToken) RefreshToken {
	next := t
	copy(next[refreshSecretAt:refreshTagAt], hmacSum(k.next, t[:refreshTagAt]))
	binary.BigEndian.PutUint32(next[16:], uint32(t.Generation()+1))
	k.seal(&next)
	return next
}

func (k *Secrets) seal(t *RefreshToken) {
	copy(t[refreshTagAt:], hmacSum(k.tag, t[:refreshTagAt])[:refreshTagLen])
}

// Parse reads a token. ok is false for everything that this cluster did not make.
func (k *Secrets) Parse(text string) (t RefreshToken, ok bool) {
	if len(text) != refreshTextLen || !strings.HasPrefix(text, RefreshPrefix) {
		return t, false
	}
	// The decoder skips line breaks; a token has none, and then fewer bytes come out than refreshLen.
	n, err := base64.RawURLEncoding.Strict().Decode(t[:], []byte(text[len(RefreshPrefix):]))
	if err != nil || n != refreshLen {
		return t, false
	}
	tag := hmacSum(k.tag, t[:refreshTagAt])[:refreshTagLen]
	return t, hmac.Equal(tag, t[refreshTagAt:])
}

// Text returns the token as the client gets it.
func (t RefreshToken) Text() string {
	return RefreshPrefix + base64.RawURLEncoding.EncodeToString(t[:])
}

// Hash returns the token's SHA-256, which the state stores.
func (t RefreshToken) Hash() []byte {
	sum := sha256.Sum256([]byte(t.Text()))
	return sum[:]
}

// Generation returns how many tokens of the session came before.
func (t RefreshToken) Generation() uint64 { return uint64(binary.BigEndian.Uint32(t[16:])) }

// SessionID returns the id of the token's session.
func (t RefreshToken) SessionID() string {
	return web.IDSession + "_" + strings.ToLower(ulid.ULID(t[:16]).String())
}

func sessionULID(id string) (ulid.ULID, error) {
	text, ok := strings.CutPrefix(id, web.IDSession+"_")
	if !ok {
		return ulid.ULID{}, fmt.Errorf("session id %q has another form", id)
	}
	u, err := ulid.ParseStrict(strings.ToUpper(text))
	if err != nil {
		return u, fmt.Errorf("parse session id: %w", err)
	}
	return u, nil
}
