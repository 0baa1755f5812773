package credential

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// CSRFToken returns what a page sends as X-CSRF-Token in a session.
func (k *Secrets) CSRFToken(sessionID string) string {
	return base64.RawURLEncoding.EncodeToString(hmacSum(k.csrf, []byte(sessionID)))
}

// maxSealed bounds what is opened: as long as a cookie can be.
const maxSealed = 4096

// OnceHash returns the hash under which the cluster remembers that a value of this kind was used.
func OnceHash(kind string, value []byte) []byte {
	sum := sha256.Sum256(append([]byte(kind+"\x00"), value...))
	return sum[:]
}

// SealOAuth encrypts v into a text that only this cluster can open, and only for this purpose.
func (k *Secrets) SealOAuth(purpose string, v any) (string, error) {
	var plain bytes.Buffer
	encoder := json.NewEncoder(&plain)
	encoder.SetEscapeHTML(false) // URLs would become a third longer
	if err := encoder.Encode(v); err != nil {
		return "", fmt.Errorf("encode sign-in: %w", err)
	}
	aead, err := chacha20poly1305.NewX(k.oauth)
	if err != nil {
		return "", fmt.Errorf("seal sign-in: %w", err)
	}
	nonce := make([]byte, aead.NonceSize(), aead.NonceSize()+plain.Len()+aead.Overhead())
	rand.Read(nonce)
	return base64.RawURLEncoding.EncodeToString(aead.Seal(nonce, nonce, plain.Bytes(), []byte(purpose))), nil
}

// OpenOAuth decrypts a text of SealOAuth into v. once is the text's [OnceHash]. ok is false for any other text.
func (k *Secrets) OpenOAuth(purpose, text string, v any) (once []byte, ok bool) {
	if len(text) > maxSealed {
		return nil, false
	}
	sealed, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, false
	}
	aead, err := chacha20poly1305.NewX(k.oauth)
	if err != nil || len(sealed) < aead.NonceSize() {
		return nil, false
	}
	plain, err := aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], []byte(purpose))
	if err != nil || json.Unmarshal(plain, v) != nil {
		return nil, false
	}
	return OnceHash(purpose, sealed), true
}

// AnswerPurpose returns the purpose that the stored answer of an idempotent request is sealed for.
func AnswerPurpose(scope []byte) string { return "idempotency:" + hex.EncodeToString(scope) }

// Fingerprint returns a keyed hash of the parts, joined as they are. Only the cluster's nodes can compute it.
func (k *Secrets) Fingerprint(parts ...[]byte) []byte { return hmacSum(k.fingerprint, parts...) }
