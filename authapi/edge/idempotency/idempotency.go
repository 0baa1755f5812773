// Package idempotency lets a client repeat a request without repeating its effect, by the header Idempotency-Key.
//
// A handler calls [Store.Begin] and defers [Once.End]. It puts the result of [Once.Record] into its command, and
// replies with [Once.Respond]. If the effect is not a command, the handler calls [Store.Do] instead, and for a hold [Store.DoHold].
//
// The response is stored by the same command as the change, so every node can replay it, and there is never a change
// without its response. A key counts only for the caller that sent it.
//
// Stored responses are encrypted, because they contain new API keys and tokens. Otherwise a backup would reveal secrets of
// which the cluster is meant to keep only hashes.
//
// One of the two encryption keys is derived from the Idempotency-Key, so clients should send random ones.
//
// Only successful requests are recorded. Of two concurrent requests on one node, the second gets a 409. On two nodes, both get
// the same response.
//
// The package is separate because both accounts and organizations use it, while the edge does not need it.
package idempotency

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"golang.org/x/crypto/chacha20poly1305"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// Store knows which requests with an Idempotency-Key are in flight on this node, and encrypts their responses. It is safe for
// concurrent use.
type Store struct {
	state       replica.State
	sealer      credential.Sealer
	credentials *credential.Store
	inFlight    inFlight
}

// New returns a Store. All handlers of a node must share one.
func New(view replica.State, sealer credential.Sealer, credentials *credential.Store) *Store {
	return &Store{state: view, sealer: sealer, credentials: credentials, inFlight: inFlight{scopes: map[[32]byte]struct{}{}}}
}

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

// Once is an idempotent request. The zero value is one that carried no key.
type Once struct {
	store       *Store
	call        *edge.Call
	scope       [32]byte
	fingerprint []byte
	// responseKey seals the response. It is made from the Idempotency-Key, which only the client has.
	responseKey []byte
	// Active is true if the request carried a key.
	Active bool
}

// Begin reads the request's Idempotency-Key and claims it on this node. The caller must call End. Scope and fingerprint are
// keyed hashes: a body may hold a password, which could be guessed from a plain hash in a stolen backup.
func (s *Store) Begin(c *edge.Call) (Once, error) { return s.begin(c, c.Body) }

func (s *Store) begin(c *edge.Call, readBody func() ([]byte, error)) (Once, error) {
	o := Once{store: s, call: c}
	lines := c.Header.Values(header.IdempotencyKey)
	if len(lines) == 0 {
		return o, nil
	}
	if len(lines) > 1 {
		return o, errIdempotencyKey
	}
	key, ok := parseKey(string(lines[0]))
	if !ok {
		return o, errIdempotencyKey
	}
	keys, err := s.credentials.Secrets()
	if err != nil {
		return o, err
	}
	body, err := readBody()
	if err != nil {
		return o, err
	}
	copy(o.scope[:], keys.Fingerprint([]byte("scope\x00"), []byte(caller(c)), []byte{0}, []byte(key)))
	o.fingerprint = keys.Fingerprint([]byte("request\x00"), c.HTTP.Method(), []byte{0}, c.HTTP.Request.URI().PathOriginal(), []byte{0}, body)
	o.responseKey = keys.Fingerprint([]byte("answer\x00"), o.scope[:], []byte(key))
	if !s.inFlight.begin(o.scope) {
		return o, errIdempotencyInFlight
	}
	o.Active = true
	c.BillAtOnce()
	return o, nil
}

// caller names the credential, or the address if there is none.
func caller(c *edge.Call) string {
	if t := c.Principal.Foreign; t != nil {
		return fmt.Sprintf("%q %q %q", t.Issuer, t.Organization, t.Subject)
	}
	switch c.Principal.Method {
	case credential.MethodAPIKey:
		return c.Principal.KeyID
	case credential.MethodJWT:
		return c.Principal.UserID
	default:
		return "ip:" + c.ClientIP
	}
}

// End lets the next request with the same Idempotency-Key begin. Defer it.
func (o *Once) End() {
	if o.Active {
		o.store.inFlight.end(o.scope)
	}
}

// Record returns the stored response that goes into the command, or nil if the request has no key. A response may hold an API key
// or tokens, so it is sealed twice. Even a backup together with the key for secrets at rest does not open it.
func (o *Once) Record(status int, response any) (*state.Idempotency, error) {
	if !o.Active {
		return nil, nil
	}
	body, err := web.EncodeJSON(response)
	if err != nil {
		return nil, err
	}
	if body, err = o.seal(body); err != nil {
		return nil, err
	}
	sealed, err := o.store.sealer.Seal(o.purpose(), body)
	if err != nil {
		return nil, err
	}
	return &state.Idempotency{
		Scope: o.scope[:], Fingerprint: o.fingerprint, Status: status, SealedBody: sealed, CreatedAt: o.call.Now.UnixMilli(),
		OrganizationID: o.call.Principal.OrganizationID,
	}, nil
}

func (o *Once) purpose() string { return credential.AnswerPurpose(o.scope[:]) }

// Respond writes response. If res says that the request was a repetition, it writes the first request's response instead.
func (o *Once) Respond(res state.Result, status int, response any) error {
	if res.Replay == nil {
		return o.call.WriteJSON(status, response)
	}
	body, err := o.FirstResponse(res.Replay)
	if err != nil {
		return err
	}
	o.call.WriteBody(res.Replay.Status, body)
	o.markReplayed()
	return nil
}

// Replay decodes the first request's response into response, and marks the new one as repeated. The caller writes it.
func (o *Once) Replay(stored *state.Idempotency, response any) error {
	body, err := o.FirstResponse(stored)
	if err != nil {
		return err
	}
	o.markReplayed()
	return json.Unmarshal(body, response)
}

func (o *Once) markReplayed() { o.call.HTTP.Response.Header.Set("Idempotency-Replayed", "true") }

// FirstResponse returns the body that the first request got.
func (o *Once) FirstResponse(stored *state.Idempotency) ([]byte, error) {
	body, err := o.store.sealer.Open(o.purpose(), stored.SealedBody)
	if err == nil && len(body) > 0 && body[0] == responseSealed {
		body, err = o.open(body)
	}
	if err != nil {
		return nil, errors.Join(errors.New("open the response of a repeated request"), err)
	}
	return body, nil
}

// responseSealed is the first byte of a response that is sealed under its Idempotency-Key. Others are JSON.
const responseSealed = 1

// seal seals a response under the request's Idempotency-Key: responseSealed, nonce (24), ciphertext.
func (o *Once) seal(body []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(o.responseKey)
	if err != nil {
		return nil, fmt.Errorf("seal response: %w", err)
	}
	sealed := make([]byte, 1+aead.NonceSize(), 1+aead.NonceSize()+len(body)+aead.Overhead())
	sealed[0] = responseSealed
	rand.Read(sealed[1:])
	return aead.Seal(sealed, sealed[1:], body, nil), nil
}

// open undoes seal.
func (o *Once) open(sealed []byte) ([]byte, error) {
	aead, err := chacha20poly1305.NewX(o.responseKey)
	if err != nil {
		return nil, err
	}
	if len(sealed) < 1+aead.NonceSize() {
		return nil, errors.New("the response is truncated")
	}
	nonce, text := sealed[1:1+aead.NonceSize()], sealed[1+aead.NonceSize():]
	return aead.Open(nil, nonce, text, nil)
}

// parseKey takes the structured-field string ("…", RFC 9651) and, as most clients send it, the bare text.
func parseKey(s string) (key string, ok bool) {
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
