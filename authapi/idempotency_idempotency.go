package authapi

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/crypto/chacha20poly1305"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// keeper knows which requests with an Idempotency-Key are in flight on this node, and encrypts their answers. It is safe for concurrent use.
type keeper struct {
	state       State
	sealer      Sealer
	credentials *credential.Store
	inFlight    inFlight
}

// newKeeper returns a Keeper. All handlers of a node must share one.
func newKeeper(view State, sealer Sealer, credentials *credential.Store) *keeper {
	return &keeper{state: view, sealer: sealer, credentials: credentials, inFlight: inFlight{scopes: map[[32]byte]struct{}{}}}
}

// headerIdempotencyKey makes a POST safe to repeat (draft-ietf-httpapi-idempotency-key-header).
const headerIdempotencyKey = "Idempotency-Key"

// idempotencyKeyMax bounds a key, in characters.
const idempotencyKeyMax = 255

var (
	errIdempotencyKey = web.NewProblem(http.StatusBadRequest, "invalid_idempotency_key",
		"Idempotency-Key must be 1 to 255 printable ASCII characters, once, in quotes or without")
	errIdempotencyInFlight = web.NewProblem(http.StatusConflict, "idempotency_key_in_use", "the first request with this Idempotency-Key is still in flight")
)

// inFlight are the scopes of idempotent requests that this node is working on.
type inFlight struct {
	mu     sync.Mutex
	scopes map[[32]byte]struct{}
}

func (f *inFlight) begin(scope [32]byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, busy := f.scopes[scope]; busy {
		return false
	}
	f.scopes[scope] = struct{}{}
	return true
}

func (f *inFlight) end(scope [32]byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.scopes, scope)
}

// once is an idempotent request. The zero value is one that carried no key.
type once struct {
	keeper      *keeper
	call        *edge.Call
	scope       [32]byte
	fingerprint []byte
	// answerKey seals the answer. It is made from the Idempotency-Key, which only the client has.
	answerKey []byte
	active    bool
}

// beginOnce reads the request's Idempotency-Key and claims it on this node; the caller must end it. Scope and
// fingerprint are keyed hashes, since a body may hold a password, which a plain hash would let a thief of the state guess.
func (k *keeper) beginOnce(c *edge.Call) (once, error) {
	o := once{keeper: k, call: c}
	lines := c.HTTP.Request.Header.PeekAll(headerIdempotencyKey)
	if len(lines) == 0 {
		return o, nil
	}
	if len(lines) > 1 {
		return o, errIdempotencyKey
	}
	key, ok := parseIdempotencyKey(string(lines[0]))
	if !ok {
		return o, errIdempotencyKey
	}
	keys, err := k.credentials.Secrets()
	if err != nil {
		return o, err
	}
	body, err := c.Body()
	if err != nil {
		return o, err
	}
	copy(o.scope[:], keys.Fingerprint([]byte("scope\x00"), []byte(caller(c)), []byte{0}, []byte(key)))
	o.fingerprint = keys.Fingerprint([]byte("request\x00"), c.HTTP.Method(), []byte{0}, c.HTTP.Request.URI().PathOriginal(), []byte{0}, body)
	o.answerKey = keys.Fingerprint([]byte("answer\x00"), o.scope[:], []byte(key))
	if !k.inFlight.begin(o.scope) {
		return o, errIdempotencyInFlight
	}
	o.active = true
	return o, nil
}

// caller names the credential, or the address where there is none.
func caller(c *edge.Call) string {
	switch c.Principal.Method {
	case MethodAPIKey:
		return c.Principal.KeyID
	case MethodJWT:
		return c.Principal.UserID
	default:
		return "ip:" + c.ClientIP
	}
}

func (o *once) end() {
	if o.active {
		o.keeper.inFlight.end(o.scope)
	}
}

// record is what goes with the change: the answer that a repetition gets. nil for a request without a key. An answer may hold
// a whole API key or tokens, so it is sealed twice: a backup and the key for secrets at rest together do not open it.
func (o *once) record(status int, answer any) (*state.Idempotency, error) {
	if !o.active {
		return nil, nil
	}
	body, err := web.EncodeJSON(answer)
	if err != nil {
		return nil, err
	}
	if o.keeper.state.Level() >= answerLevel {
		if body, err = o.seal(body); err != nil {
			return nil, err
		}
	}
	sealed, err := o.keeper.sealer.Seal(o.purpose(), body)
	if err != nil {
		return nil, err
	}
	return &state.Idempotency{
		Scope: o.scope[:], Fingerprint: o.fingerprint, Status: status, SealedBody: sealed, CreatedAt: o.call.Now.UnixMilli(),
	}, nil
}

func (o *once) purpose() string { return credential.AnswerPurpose(o.scope[:]) }

// answer writes the answer of a change: its own, or the first one's where res says that this was a repetition.
func (o *once) answer(res state.Result, status int, answer any) error {
	if res.Replay == nil {
		return o.call.WriteJSON(status, answer)
	}
	body, err := o.keeper.sealer.Open(o.purpose(), res.Replay.SealedBody)
	if err == nil && len(body) > 0 && body[0] == answerSealed {
		body, err = o.open(body)
	}
	if err != nil {
		return errors.Join(errors.New("open the answer of a repeated request"), err)
	}
	o.call.WriteBody(res.Replay.Status, body)
	o.call.HTTP.Response.Header.Set("Idempotency-Replayed", "true")
	return nil
}

const (
	// answerLevel is the cluster's level from which every node can open an answer that is sealed under its Idempotency-Key.
	answerLevel = 3
	// answerSealed is the first byte of such an answer. Others are JSON.
	answerSealed = 1
)

// seal seals an answer under the request's Idempotency-Key: answerSealed, nonce (24), ciphertext.
func (o *once) seal(body []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(o.answerKey)
	if err != nil {
		return nil, fmt.Errorf("seal answer: %w", err)
	}
	sealed := make([]byte, 1+aead.NonceSize(), 1+aead.NonceSize()+len(body)+aead.Overhead())
	sealed[0] = answerSealed
	rand.Read(sealed[1:])
	return aead.Seal(sealed, sealed[1:], body, nil), nil
}

// open undoes seal.
func (o *once) open(sealed []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(o.answerKey)
	if err != nil {
		return nil, err
	}
	if len(sealed) < 1+aead.NonceSize() {
		return nil, errors.New("the answer is cut off")
	}
	nonce, text := sealed[1:1+aead.NonceSize()], sealed[1+aead.NonceSize():]
	return aead.Open(nil, nonce, text, nil)
}

// parseIdempotencyKey takes the structured-field string ("…", RFC 9651) and, as most clients send it, the bare text.
func parseIdempotencyKey(s string) (key string, ok bool) {
	s = strings.Trim(s, " \t")
	if strings.HasPrefix(s, `"`) {
		if len(s) < 2 || !strings.HasSuffix(s, `"`) {
			return "", false
		}
		var b strings.Builder
		for in := s[1 : len(s)-1]; in != ""; in = in[1:] {
			switch {
			case in[0] == '"':
				return "", false
			case in[0] == '\\':
				if len(in) < 2 || in[1] != '"' && in[1] != '\\' {
					return "", false
				}
				in = in[1:]
			}
			b.WriteByte(in[0])
		}
		s = b.String()
	}
	if len(s) < 1 || len(s) > idempotencyKeyMax {
		return "", false
	}
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return "", false
		}
	}
	return s, true
}
