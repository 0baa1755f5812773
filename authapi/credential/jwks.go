package credential

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"encoding/base64"
	"time"
)

// jwk is one public key (RFC 7517; RFC 8037 for Ed25519).
type jwk struct {
	KeyType   string `json:"kty"`
	Use       string `json:"use"`
	Algorithm string `json:"alg"`
	KeyID     string `json:"kid"`
	Curve     string `json:"crv"`
	X         string `json:"x"`
	Y         string `json:"y,omitempty"`
}

// JWKSet is a set of public keys as in RFC 7517.
type JWKSet struct {
	Keys []jwk `json:"keys"`
}

// PublicKeys returns the public keys that verify tokens at now, the newest first. A shared secret is never among them.
func (t *Tokens) PublicKeys(now time.Time) (JWKSet, error) {
	ring, err := t.current()
	if err != nil {
		return JWKSet{}, err
	}
	set := JWKSet{Keys: []jwk{}}
	for i := len(ring.keys) - 1; i >= 0; i-- {
		k := ring.keys[i].asymmetric()
		if !k.verifiesAt(now.UnixMilli()) {
			continue
		}
		out := jwk{Use: "sig", Algorithm: k.record.Algorithm, KeyID: k.record.ID}
		switch public := k.public().(type) {
		case ed25519.PublicKey:
			out.KeyType, out.Curve, out.X = "OKP", "Ed25519", base64.RawURLEncoding.EncodeToString(public)
		case *ecdsa.PublicKey:
			point, err := public.Bytes() // 4, X, Y
			if err != nil {
				return JWKSet{}, err
			}
			out.KeyType, out.Curve = "EC", "P-256"
			out.X = base64.RawURLEncoding.EncodeToString(point[1:33])
			out.Y = base64.RawURLEncoding.EncodeToString(point[33:])
		default:
			continue
		}
		set.Keys = append(set.Keys, out)
	}
	return set, nil
}

// Algorithms returns the algorithms of the keys that verify tokens at now, that of the newest key first.
func (t *Tokens) Algorithms(now time.Time) ([]string, error) {
	ring, err := t.current()
	if err != nil {
		return nil, err
	}
	return ring.algorithms(now.UnixMilli()), nil
}

// Issuer returns the issuer and audience of the cluster's tokens.
func (t *Tokens) Issuer() string { return t.issuer }
