package issuer

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/go-jose/go-jose/v4"
)

const (
	maxKeys    = 256
	minRSABits = 2048 // RFC 7518, section 3.3
	maxRSABits = 8192
)

// key is one public key of an issuer.
type key struct {
	id         string
	material   string // the public parameters, for comparing keys
	algorithms []string
	public     any
	rs256      *rs256Key   // nil: the library checks RS256, too
	gone       atomic.Bool // the issuer no longer publishes it
}

func (k *key) same(other *key) bool {
	return k.id == other.id && k.material == other.material && slices.Equal(k.algorithms, other.algorithms)
}

func (k *key) verifies(s *signed) bool {
	if k.rs256 != nil && s.algorithm == "RS256" {
		return k.rs256.verifies(s.text, s.signature)
	}
	return methods[s.algorithm].Verify(string(s.text), s.signature, k.public) == nil
}

// readKeys returns the signature keys of a JWKS (RFC 7517). It skips other keys, as section 5 requires.
func readKeys(document []byte) ([]*key, error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, fmt.Errorf("decode key set: %w", err)
	}
	var keys []*key
	for _, raw := range set.Keys {
		if k := readKey(raw); k != nil && len(keys) < maxKeys {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("the key set has no usable signature key")
	}
	return keys, nil
}

// readKey returns nil for a key that must not verify tokens.
func readKey(raw []byte) *key {
	var in struct {
		Kid, Use, Alg, Kty, Crv, N, E, X, Y, D string
		Operations                             []string `json:"key_ops"`
	}
	if json.Unmarshal(raw, &in) != nil || in.D != "" || in.Use != "" && in.Use != "sig" || len(in.Operations) > 0 && !slices.Contains(in.Operations, "verify") {
		return nil
	}
	// The library gets only the public parameters. It would refuse a key for a flaw in its certificate, which is not used.
	parameters := map[string]string{}
	for name, text := range map[string]string{"kty": in.Kty, "crv": in.Crv, "n": in.N, "e": in.E, "x": in.X, "y": in.Y} {
		if text != "" {
			parameters[name] = strings.TrimRight(text, "=")
		}
	}
	material, err := json.Marshal(parameters)
	var decoded jose.JSONWebKey
	if err != nil || decoded.UnmarshalJSON(material) != nil {
		return nil
	}
	k := &key{id: in.Kid, material: string(material), public: decoded.Key}
	switch public := decoded.Key.(type) {
	case *rsa.PublicKey:
		if bits := public.N.BitLen(); bits >= minRSABits && bits <= maxRSABits {
			k.algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
			k.rs256 = prepareRS256(public)
		}
	case *ecdsa.PublicKey:
		k.algorithms = map[string][]string{"P-256": {"ES256"}, "P-384": {"ES384"}, "P-521": {"ES512"}}[in.Crv]
	case ed25519.PublicKey:
		if len(parameters["x"]) == strictBase64.EncodedLen(ed25519.PublicKeySize) { // the library pads a short one
			k.algorithms = []string{"EdDSA"}
		}
	}
	if k.algorithms = slices.DeleteFunc(k.algorithms, func(name string) bool { return in.Alg != "" && name != in.Alg }); len(k.algorithms) == 0 {
		return nil
	}
	return k
}
