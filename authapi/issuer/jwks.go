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
	minRSABits = 2048 // RFC 7518, section 3.3
	maxRSABits = 8192
	maxTries   = 4 // signature checks for one token, if several keys fit
)

// By default the library refuses a key above 4,096 bits. An issuer with such a key would look as if it had withdrawn the key.
func init() { jose.MaxRSAModulusBits = max(jose.MaxRSAModulusBits, maxRSABits) }

// key is one public key of an issuer.
type key struct {
	id         string
	material   string // the public parameters, for comparing keys
	algorithms []string
	public     any
	gone       atomic.Bool // the issuer no longer publishes it
}

// identity is equal for keys that verify the same tokens.
func (k *key) identity() [3]string {
	return [3]string{k.id, k.material, strings.Join(k.algorithms, " ")}
}

func (k *key) verifies(s *signed) bool {
	return methods[s.algorithm].Verify(string(s.text), s.signature, k.public) == nil
}

// Keys holds the signature keys of one JWKS (RFC 7517). It is safe for concurrent use.
type Keys []*key

// ReadKeys returns the signature keys of a JWKS. It skips other keys, as section 5 requires. A set without a usable key is not an
// error: its issuer has withdrawn all keys.
func ReadKeys(document []byte) (Keys, error) {
	keys, _, err := readKeys(document)
	return keys, err
}

// readKeys is ReadKeys, and also returns why each other key was skipped, by the key's id.
func readKeys(document []byte) (keys Keys, skipped map[string]string, err error) {
	var set struct{ Keys json.RawMessage }
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, nil, fmt.Errorf("decode key set: %w", err)
	}
	var list []json.RawMessage // null is a list without keys: issuers in Go write that
	if json.Unmarshal(set.Keys, &list) != nil {
		return nil, nil, errors.New(`the key set has no list named "keys"`)
	}
	skipped = map[string]string{}
	for _, raw := range list {
		if k, flaw := readKey(raw); flaw == "" {
			keys = append(keys, k)
		} else {
			skipped[k.id] = flaw
		}
	}
	return keys, skipped, nil
}

// Verify checks only the signature of a JWT. It returns the algorithm and the undecoded claims. The error is ErrMustAsk if the token
// names no key of the set, and otherwise a *Refusal.
func (keys Keys) Verify(token string) (algorithm string, claims []byte, err error) {
	s, err := readSigned([]byte(token), Algorithms())
	if err != nil {
		return "", nil, err
	}
	if _, err := keys.try(&s); err != nil {
		return "", nil, err
	}
	if claims, err = strictBase64.DecodeString(strings.Split(token, ".")[1]); err != nil {
		return "", nil, refuse("the token's claims are not base64url without padding")
	}
	return s.algorithm, claims, nil
}

// try returns the key that made a signature.
func (keys Keys) try(s *signed) (*key, error) {
	named, tries := false, 0
	for _, k := range keys {
		if s.keyID != "" && k.id != "" && k.id != s.keyID {
			continue
		}
		named = named || s.keyID != "" && k.id != ""
		if tries < maxTries && HasAlgorithm(k.algorithms, s.algorithm) {
			if tries++; k.verifies(s) {
				return k, nil
			}
		}
	}
	switch {
	case !named:
		return nil, ErrMustAsk
	case tries == 0:
		return nil, refuse("the token's key %.100q is not a key for %s", s.keyID, s.algorithm)
	}
	return nil, refuse("the token's signature is not valid")
}

// toBase64URL accepts the standard alphabet and padding, which some issuers use although RFC 7518 does not allow them.
var toBase64URL = strings.NewReplacer("+", "-", "/", "_", "=", "")

// readKey decodes one key of a set. If flaw is not empty, it says why the key must not verify tokens.
func readKey(raw []byte) (k *key, flaw string) {
	var in struct {
		Kid, Use, Alg, Kty, Crv, N, E, X, Y, D string
		Operations                             []string `json:"key_ops"`
	}
	err := json.Unmarshal(raw, &in)
	k = &key{id: in.Kid}
	switch {
	case err != nil:
		return k, "one of its members has the wrong type"
	case in.D != "":
		return k, "its private part is published"
	case in.Use != "" && in.Use != "sig", len(in.Operations) > 0 && !slices.Contains(in.Operations, "verify"):
		return k, "its use or key_ops does not allow signatures"
	}
	// The library gets only the public parameters. It would refuse a key for a flaw in its certificate, which is not used.
	parameters := map[string]string{}
	for name, text := range map[string]string{"kty": in.Kty, "crv": in.Crv, "n": in.N, "e": in.E, "x": in.X, "y": in.Y} {
		if text != "" {
			parameters[name] = toBase64URL.Replace(text)
		}
	}
	material, err := json.Marshal(parameters)
	var decoded jose.JSONWebKey
	if err != nil || decoded.UnmarshalJSON(material) != nil {
		return k, "its type or size is not supported, or its parameters are malformed"
	}
	k.material, k.public = string(material), decoded.Key
	switch public := decoded.Key.(type) {
	case *rsa.PublicKey:
		if bits := public.N.BitLen(); bits < minRSABits || bits > maxRSABits {
			return k, fmt.Sprintf("it has %d bits, and needs %d to %d", bits, minRSABits, maxRSABits)
		}
		k.algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}
	case *ecdsa.PublicKey:
		k.algorithms = map[string][]string{"P-256": {"ES256"}, "P-384": {"ES384"}, "P-521": {"ES512"}}[in.Crv]
	case ed25519.PublicKey:
		k.algorithms = []string{"EdDSA"}
	}
	if k.algorithms = slices.DeleteFunc(k.algorithms, func(name string) bool { return in.Alg != "" && methods[name] != methods[in.Alg] }); len(k.algorithms) == 0 {
		return k, "it matches no supported algorithm"
	}
	return k, ""
}
