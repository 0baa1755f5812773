package issuer

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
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
	"EdDSA": jwt.SigningMethodEdDSA,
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
	if !ok || !named || name == own {
		return nil, ErrNotForeign
	}
	e := f.find(name)
	if e == nil {
		return nil, f.notConfigured(name)
	}
	algorithm, keyID, err := e.readHeader(raw[:first])
	if err != nil {
		return nil, err
	}
	signature, err := strictBase64.AppendDecode(nil, raw[last+1:])
	if err != nil {
		return nil, refuse("the token's signature is not base64url without padding")
	}
	k, err := e.keys.signer(&signed{algorithm, keyID, raw[:last], signature}, now, ask)
	if err != nil {
		return nil, err
	}
	if claims.get("exp").absent() {
		return nil, refuse("the token has no exp claim")
	}
	t, err := e.token(claims, now)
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

func (e *entry) readHeader(part []byte) (algorithm, keyID string, err error) {
	header, ok := readPart(make(object, 0, 8), part)
	algorithm, _ = header.get("alg").text()
	keyID, named := header.get("kid").text()
	switch typ := header.get("typ"); {
	case !ok, !named && !header.get("kid").absent():
		err = refuse("the token's header is malformed")
	case !slices.Contains(e.Algorithms, algorithm):
		err = refuse("the token's algorithm %.20q is not accepted; expected one of %s", algorithm, strings.Join(e.Algorithms, ", "))
	case header.get("crit") != "", header.get("b64") != "", header.get("zip") != "":
		err = refuse("the token's header requires an extension that is not supported")
	case !typ.absent() && !typ.among("jwt", "at+jwt", "application/at+jwt", "application/jwt", "jose"):
		err = refuse("the token is not an access token: its typ is %.40s", typ)
	}
	return algorithm, keyID, err
}

// among reports whether v is one of these strings, in any case.
func (v value) among(words ...string) bool {
	text, ok := v.text()
	return ok && slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(text, word) })
}
