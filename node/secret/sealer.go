package secret

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// errSealed is the only error of opening: it never tells whether the key, the purpose or the bytes were wrong.
var errSealed = errors.New("sealed value cannot be opened")

// sealVersion is the first byte of every sealed value, so that another cipher can follow.
const sealVersion = 1

// fingerprintSize is the length of a fingerprint of a key for secrets at rest, in bytes.
const fingerprintSize = 16

// Sealer encrypts secrets at rest with AES-256-GCM under a key derived from secrets.key. A sealed value is a version byte, a
// random nonce of 12 bytes, and the ciphertext. The purpose is bound as associated data. [Sealer.Use] selects the key that
// encrypts, and all keys decrypt. It is safe for concurrent use.
//
// A value does not name its key: Open tries each key, starting with the one in use. Random nonces are safe for 2^32 values
// under one key (NIST SP 800-38D, 8.3). A cluster seals a few values per session.
type Sealer struct {
	mu   sync.Mutex // held while ring is changed
	ring atomic.Pointer[Ring]
}

// Ring is an immutable snapshot of a Sealer's keys.
type Ring struct {
	keys   []Key // the first is that of secrets.key
	sealer int   // index of the one that seals
}

// Key is one key for secrets at rest.
type Key struct {
	aead cipher.AEAD
	// fingerprint tells peers whether they hold the same key, and nothing else about it.
	fingerprint []byte
}

// Fingerprint identifies the key without revealing it. The caller must not change it.
func (k Key) Fingerprint() []byte { return k.fingerprint }

// Name returns the key's name for people: the start of its fingerprint, in hexadecimal.
func (k Key) Name() string { return KeyName(k.fingerprint) }

// KeyName returns the name that people see for a key with this fingerprint.
func KeyName(fingerprint []byte) string {
	return hex.EncodeToString(fingerprint[:min(8, len(fingerprint))])
}

// NewSealer derives the keys from the secrets' material. The first one seals until Use says otherwise.
func NewSealer(secrets ...[]byte) (*Sealer, error) {
	ring, err := newSealRing(secrets)
	if err != nil {
		return nil, err
	}
	s := new(Sealer)
	s.ring.Store(ring)
	return s, nil
}

func newSealRing(secrets [][]byte) (*Ring, error) {
	ring := new(Ring)
	for _, secret := range secrets {
		key, err := newSealKey(secret)
		if err != nil {
			return nil, err
		}
		if ring.find(key.fingerprint) < 0 {
			ring.keys = append(ring.keys, key)
		}
	}
	return ring, nil
}

func newSealKey(secret []byte) (Key, error) {
	key, err := hkdf.Key(sha256.New, secret, nil, "sluice/v1 secrets at rest", 32)
	if err != nil {
		return Key{}, fmt.Errorf("derive key for secrets at rest: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return Key{}, fmt.Errorf("derive key for secrets at rest: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return Key{}, fmt.Errorf("derive key for secrets at rest: %w", err)
	}
	fingerprint, err := hkdf.Key(sha256.New, secret, nil, "sluice/v1 fingerprint of the key for secrets at rest", fingerprintSize)
	if err != nil {
		return Key{}, fmt.Errorf("derive fingerprint of the key for secrets at rest: %w", err)
	}
	return Key{aead, fingerprint}, nil
}

// find returns the index of a key, or -1.
func (r *Ring) find(fingerprint []byte) int {
	return slices.IndexFunc(r.keys, func(key Key) bool { return bytes.Equal(key.fingerprint, fingerprint) })
}

// Configured returns the key of secrets.key.
func (r *Ring) Configured() Key { return r.keys[0] }

// InUse returns the key that encrypts new values.
func (r *Ring) InUse() Key { return r.keys[r.sealer] }

// Fingerprints returns the fingerprints of all keys, the configured key first.
func (r *Ring) Fingerprints() [][]byte {
	list := make([][]byte, len(r.keys))
	for i, key := range r.keys {
		list[i] = key.fingerprint
	}
	return list
}

// Seal encrypts plaintext under this key, bound to purpose.
func (k Key) Seal(purpose string, plaintext []byte) ([]byte, error) {
	out := make([]byte, 1, 1+len(plaintext)+k.aead.Overhead())
	out[0] = sealVersion
	return k.aead.Seal(out, nil, plaintext, []byte(purpose)), nil
}

// open decrypts a value and also returns the index of the matching key.
func (r *Ring) open(purpose string, sealed []byte) (int, []byte, error) {
	at := func(i int) ([]byte, bool) {
		aead := r.keys[i].aead
		if len(sealed) < 1+aead.Overhead() || sealed[0] != sealVersion {
			return nil, false
		}
		plaintext, err := aead.Open(nil, nil, sealed[1:], []byte(purpose))
		return plaintext, err == nil
	}
	if plaintext, ok := at(r.sealer); ok {
		return r.sealer, plaintext, nil
	}
	for i := range r.keys {
		if i == r.sealer {
			continue
		}
		if plaintext, ok := at(i); ok {
			return i, plaintext, nil
		}
	}
	return 0, nil, errSealed
}

// Seal encrypts plaintext bound to purpose. The result is 29 bytes longer.
func (s *Sealer) Seal(purpose string, plaintext []byte) ([]byte, error) {
	return s.ring.Load().InUse().Seal(purpose, plaintext)
}

// Open decrypts a value that was sealed for the same purpose under any of the keys.
func (s *Sealer) Open(purpose string, sealed []byte) ([]byte, error) {
	_, plaintext, err := s.ring.Load().open(purpose, sealed)
	return plaintext, err
}

// Reseal implements authapi.Sealer. It re-encrypts a value with the key in use, or returns nil if the value already has that
// key.
func (s *Sealer) Reseal(purpose string, sealed []byte) ([]byte, error) {
	ring := s.ring.Load()
	key, plaintext, err := ring.open(purpose, sealed)
	if err != nil || key == ring.sealer {
		return nil, err
	}
	return ring.InUse().Seal(purpose, plaintext)
}

// Use implements authapi.Sealer. The key that decrypts sealed becomes the key in use.
func (s *Sealer) Use(purpose string, sealed []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	ring := s.ring.Load()
	key, _, err := ring.open(purpose, sealed)
	if err == nil && key != ring.sealer {
		s.ring.Store(&Ring{keys: ring.keys, sealer: key})
	}
	return err
}

// Keys implements authapi.Sealer. It returns the number of keys.
func (s *Sealer) Keys() int { return len(s.ring.Load().keys) }

// Replace replaces all keys. The new ones must include the key in use. undo restores the previous keys.
func (s *Sealer) Replace(secrets [][]byte) (undo func(), err error) {
	ring, err := newSealRing(secrets)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.ring.Load()
	if ring.sealer = ring.find(before.InUse().fingerprint); ring.sealer < 0 {
		return nil, fmt.Errorf("the key for secrets at rest that is in use, %s, is not among them", before.InUse().Name())
	}
	s.ring.Store(ring)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.ring.Store(before)
	}, nil
}

// Ring returns the keys that are held now.
func (s *Sealer) Ring() *Ring { return s.ring.Load() }

// Rotated reports whether the configured key is the one in use.
func (r *Ring) Rotated() bool { return r.sealer == 0 }

// NotAmong returns the name of a key in the ring that cannot be derived from secrets, or "" if all can.
func (r *Ring) NotAmong(secrets [][]byte) (name string, err error) {
	next, err := newSealRing(secrets)
	if err != nil {
		return "", err
	}
	for _, key := range r.keys {
		if next.find(key.fingerprint) < 0 {
			name = key.Name()
		}
	}
	return name, nil
}
