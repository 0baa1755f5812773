package authapi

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

// csrfToken is what a page sends as X-CSRF-Token in a session.
func (k *refreshKeys) csrfToken(sessionID string) string {
	return base64.RawURLEncoding.EncodeToString(hmacSum(k.csrf, []byte(sessionID)))
}

// maxSealed bounds what is opened: as long as a cookie can be.
const maxSealed = 4096

func onceHash(kind string, value []byte) []byte {
	sum := sha256.Sum256(append([]byte(kind+"\x00"), value...))
	return sum[:]
}

// sealOAuth makes a text of v that only this cluster can read, for this purpose.
func (k *refreshKeys) sealOAuth(purpose string, v any) (string, error) {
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

// openOAuth undoes sealOAuth. once is what identifies the text; ok is false for everything else than sealOAuth made.
func (k *refreshKeys) openOAuth(purpose, text string, v any) (once []byte, ok bool) {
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
	return onceHash(purpose, sealed), true
}

func answerPurpose(scope []byte) string { return "idempotency:" + hex.EncodeToString(scope) }

// Fingerprint returns a keyed hash of the parts, joined as they are. Only the cluster's nodes can compute it.
func (k *refreshKeys) Fingerprint(parts ...[]byte) []byte { return hmacSum(k.fingerprint, parts...) }
