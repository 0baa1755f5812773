package issuer

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/base64"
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
	maxTries   = 4 // signature checks for one token, if several fetched keys fit
)

// By default the library refuses a key above 4,096 bits. An issuer with such a key would look as if it had withdrawn the key.
func init() { jose.MaxRSAModulusBits = max(jose.MaxRSAModulusBits, maxRSABits) }

// key is one public key of an issuer.
type key struct {
	id         string
	material   string // the public parameters, for comparing keys
	algorithms []string
	public     any
	resized    bool        // a coordinate had too many or too few leading zeros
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
	list, err := keyList(document)
	if err != nil {
		return nil, nil, err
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

// keyList returns the undecoded keys of a JWKS.
func keyList(document []byte) ([]json.RawMessage, error) {
	var set struct{ Keys json.RawMessage }
	if err := json.Unmarshal(document, &set); err != nil {
		return nil, fmt.Errorf("decode key set: %w", err)
	}
	var list []json.RawMessage // null is a list without keys: issuers in Go write that
	if json.Unmarshal(set.Keys, &list) != nil {
		return nil, errors.New(`the key set has no list named "keys"`)
	}
	return list, nil
}

// Verify checks only the signature of a JWT. It returns the algorithm and the undecoded claims. The error is ErrMustAsk if the token
// names no key of the set, and otherwise a *Refusal.
func (keys Keys) Verify(token string) (algorithm string, claims []byte, err error) {
	s, err := readSigned([]byte(token), Algorithms())
	if err != nil {
		return "", nil, err
	}
	if _, err := keys.try(&s, maxTries); err != nil {
		return "", nil, err
	}
	if claims, err = strictBase64.DecodeString(strings.Split(token, ".")[1]); err != nil {
		return "", nil, refuse("the token's claims are not base64url without padding")
	}
	return s.algorithm, claims, nil
}

// try returns the key that made a signature. It checks the signature with at most limit keys.
func (keys Keys) try(s *signed, limit int) (*key, error) {
	named, tries := false, 0
	for _, k := range keys {
		if s.keyID != "" && k.id != "" && k.id != s.keyID {
			continue
		}
		named = named || s.keyID != "" && k.id != ""
		if tries < limit && HasAlgorithm(k.algorithms, s.algorithm) {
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

// coordinateBytes is the size of a coordinate on each supported curve.
var coordinateBytes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}

// jwk has the members of a key that are read.
type jwk struct {
	Kid, Use, Alg, Kty, Crv, N, E, X, Y, D string
	Operations                             []string `json:"key_ops"`
	Keys                                   json.RawMessage
}

// encrypts reports whether the key is meant for encryption, and not for signatures.
func (in *jwk) encrypts() bool {
	switch {
	case in.Use != "":
		return in.Use == "enc"
	case len(in.Operations) > 0:
		return !slices.ContainsFunc(in.Operations, func(operation string) bool {
			return !slices.Contains([]string{"encrypt", "decrypt", "wrapKey", "unwrapKey", "deriveKey", "deriveBits"}, operation)
		})
	}
	return in.Alg == "RSA1_5" || strings.HasPrefix(in.Alg, "RSA-OAEP") || strings.HasPrefix(in.Alg, "ECDH-") || in.Crv == "X25519" || in.Crv == "X448"
}

// readKey decodes one key of a set. If flaw is not empty, it says why the key must not verify tokens.
func readKey(raw []byte) (k *key, flaw string) {
	var in jwk
	err := json.Unmarshal(raw, &in)
	k = &key{id: in.Kid}
	switch {
	case !bytes.HasPrefix(raw, []byte("{")):
		return k, "it is not a JSON object"
	case err != nil:
		return k, "one of its members has the wrong type"
	case in.D != "":
		return k, "its private part is published"
	case in.Use != "" && in.Use != "sig", len(in.Operations) > 0 && !slices.Contains(in.Operations, "verify"):
		return k, "its use or key_ops does not allow signatures"
	case in.Kty == "" && in.Keys != nil:
		return k, `it still has its own {"keys": […]} around it`
	}
	// The library gets only the public parameters. It would refuse a key for a flaw in its certificate, which is not used.
	parameters := map[string]string{"kty": in.Kty, "crv": in.Crv}
	for _, p := range [...]struct{ name, text string }{{"n", in.N}, {"e", in.E}, {"x", in.X}, {"y", in.Y}} {
		if p.text == "" {
			continue
		}
		number, err := base64.RawURLEncoding.DecodeString(toBase64URL.Replace(p.text))
		if err != nil {
			return k, "its " + p.name + " is not base64url, as if a character was added or lost"
		}
		// Some issuers write a coordinate like any other number, although RFC 7518 fixes its size.
		if size := coordinateBytes[in.Crv]; in.Kty == "EC" && size > 0 && len(number) != size {
			number = bytes.TrimLeft(number, "\x00")
			number, k.resized = append(make([]byte, max(size-len(number), 0)), number...), true
		}
		parameters[p.name] = base64.RawURLEncoding.EncodeToString(number)
	}
	material, err := json.Marshal(parameters)
	var decoded jose.JSONWebKey
	if err != nil || decoded.UnmarshalJSON(material) != nil {
		return k, unsupportedKey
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

const unsupportedKey = "its type or size is not supported, or its parameters are malformed"
