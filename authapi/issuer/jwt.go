package issuer

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// methods are the only algorithms that are accepted.
var methods = map[string]jwt.SigningMethod{
	"RS256": jwt.SigningMethodRS256, "RS384": jwt.SigningMethodRS384, "RS512": jwt.SigningMethodRS512,
	"PS256": jwt.SigningMethodPS256, "PS384": jwt.SigningMethodPS384, "PS512": jwt.SigningMethodPS512,
	"ES256": jwt.SigningMethodES256, "ES384": jwt.SigningMethodES384, "ES512": jwt.SigningMethodES512,
	"EdDSA": jwt.SigningMethodEdDSA, "Ed25519": jwt.SigningMethodEdDSA,
}

// Algorithms returns the names of the accepted algorithms, sorted.
func Algorithms() []string { return slices.Sorted(maps.Keys(methods)) }

// HasAlgorithm reports whether names has an accepted algorithm under any of its names. RFC 9864 renames EdDSA to Ed25519.
func HasAlgorithm(names []string, algorithm string) bool {
	method := methods[algorithm]
	return method != nil && slices.ContainsFunc(names, func(name string) bool { return methods[name] == method })
}

var strictBase64 = base64.RawURLEncoding.Strict()

// readPart decodes the header or the claims of a JWT into o.
func readPart(o object, part []byte) (object, bool) {
	var room [1536]byte
	text, err := strictBase64.AppendDecode(room[:0], part)
	if err != nil {
		return nil, false
	}
	return readObject(o, string(text))
}

func notBase64(part string) error {
	return refuse("the token's %s is not base64url without padding", part)
}

// isJWT reports whether a token is meant as a JWT: it has three parts, and the first is a JSON object.
func isJWT(raw []byte) bool {
	if bytes.Count(raw, []byte(".")) != 2 {
		return false
	}
	if bytes.HasPrefix(raw, []byte("eyJ")) {
		return true
	}
	_, ok := readPart(nil, raw[:bytes.IndexByte(raw, '.')])
	return ok
}

func (f *inForce) verifyJWT(raw []byte, own string, now time.Time, ask bool) (*Token, error) {
	first := bytes.IndexByte(raw, '.')
	last := first + 1 + bytes.IndexByte(raw[first+1:], '.')
	if last <= first || bytes.IndexByte(raw, '\n') >= 0 || bytes.IndexByte(raw, '\r') >= 0 { // the decoder would skip line breaks
		return nil, ErrNotForeign
	}
	claims, ok := readPart(make(object, 0, 32), raw[first+1:last])
	name, named := claims.get("iss").text()
	if !ok && len(f.entries) > 0 && isJWT(raw) {
		if _, err := strictBase64.AppendDecode(nil, raw[first+1:last]); err != nil {
			return nil, notBase64("payload")
		}
		return nil, refuse("the token's claims must be a JSON object with at most %d members and %d levels, and without a repeated name", maxMembers, maxDepth)
	}
	if !ok || !named || name == own {
		return nil, ErrNotForeign
	}
	e := f.find(name)
	if e == nil {
		return nil, f.notConfigured(name)
	}
	s, err := readSigned(raw, e.Algorithms)
	if err != nil {
		return nil, err
	}
	if !s.typ.absent() && !s.typ.among("jwt", accessType, "application/"+accessType, "application/jwt", "jose") {
		return nil, refuse("the token is not an access token: its typ is %.40s", s.typ)
	}
	k, err := e.keys.signer(&s, now, ask)
	if err != nil {
		return nil, err
	}
	if claims.get("exp").absent() {
		return nil, refuse("the token has no exp claim")
	}
	t, err := e.token(claims, s.typ.among(accessType, "application/"+accessType), now)
	if err != nil {
		return nil, err
	}
	if t.key = k; t.ID == "" {
		t.ID = digestID(sha256.Sum256(raw[:last])) // without the signature: every ECDSA signature has a second valid form
	}
	return t, nil
}

func digestID(sum [32]byte) string { return "sha256:" + hex.EncodeToString(sum[:]) }

func (f *inForce) notConfigured(name string) error {
	for _, e := range f.entries {
		if strings.EqualFold(strings.TrimSuffix(e.Issuer, "/"), strings.TrimSuffix(name, "/")) {
			return refuse("the token's issuer %.200q is not configured; %q is, and the two must match exactly", name, e.Issuer)
		}
	}
	return refuse("the token's issuer %.200q is not configured", name)
}

// signed is the part of a JWT that its signature is checked with.
type signed struct {
	algorithm, keyID string
	typ              value
	text, signature  []byte
}

// readSigned reads the header and the signature of a JWT, which must use one of the algorithms.
func readSigned(raw []byte, algorithms []string) (s signed, err error) {
	if bytes.Count(raw, []byte(".")) != 2 {
		return s, refuse("the token does not have three parts")
	}
	last := bytes.LastIndexByte(raw, '.')
	header, ok := readPart(make(object, 0, 8), raw[:bytes.IndexByte(raw, '.')])
	keyID, named := header.get("kid").text()
	s = signed{keyID: keyID, typ: header.get("typ"), text: raw[:last]}
	s.algorithm, _ = header.get("alg").text()
	s.signature, err = strictBase64.AppendDecode(nil, raw[last+1:])
	switch {
	case !ok, !named && !header.get("kid").absent():
		err = refuse("the token's header is malformed")
		if _, wrong := strictBase64.AppendDecode(nil, raw[:bytes.IndexByte(raw, '.')]); wrong != nil {
			err = notBase64("header")
		}
	case !HasAlgorithm(algorithms, s.algorithm):
		err = refuse("the token's algorithm %.20q is not accepted; expected one of %s", s.algorithm, strings.Join(algorithms, ", "))
	case header.get("crit") != "", header.get("b64") != "", header.get("zip") != "":
		err = refuse("the token's header requires an extension that is not supported")
	case err != nil:
		err = notBase64("signature")
	}
	return s, err
}

// among reports whether v is one of these strings, in any case.
func (v value) among(words ...string) bool {
	text, ok := v.text()
	return ok && slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(text, word) })
}
