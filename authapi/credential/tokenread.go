package credential

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"

	"sluice/authapi/web"
)

// tokenShape is the exact layout of the claims in Sluice's own tokens: encoding/json writes accessClaims in field order. Such a
// token is read in one pass, without reflection. The JWT library reads all others. So this reader needs no rules for repeated
// fields or escapes, and cannot disagree with the library as a second JSON parser could.
type tokenShape struct {
	first    string // up to the subject
	audience string // from the subject's end to the value of exp
}

func newTokenShape(issuer string) (tokenShape, error) {
	quoted, err := json.Marshal(issuer)
	if err != nil {
		return tokenShape{}, err
	}
	text := string(quoted)
	return tokenShape{first: `{"iss":` + text + `,"sub":"`, audience: `","aud":[` + text + `],"exp":`}, nil
}

// read reads claims of this shape; ok is false for any other. Times are in seconds. It keeps parts of payload.
func (s *tokenShape) read(payload string) (cl Claims, issued, expires int64, ok bool) {
	r := shapeReader{rest: payload}
	r.text(s.first)
	cl.UserID = r.id()
	r.text(s.audience)
	expires = r.seconds()
	r.text(`,"iat":`)
	issued = r.seconds()
	r.text(`,"jti":"`)
	cl.TokenID = r.id()
	r.text(`","sid":"`)
	cl.SessionID = r.id()
	if strings.HasPrefix(r.rest, `","org":"`) { // which is left out if it is empty
		r.text(`","org":"`)
		cl.OrganizationID = r.id()
	}
	r.rest = strings.TrimPrefix(r.rest, `","client_id":"`+OwnClient)
	r.text(`"}`)
	return cl, issued, expires, !r.other && r.rest == ""
}

// shapeReader takes one part after another. Once one is not there, other is set for good.
type shapeReader struct {
	rest  string
	other bool
}

func (r *shapeReader) text(want string) {
	rest, found := strings.CutPrefix(r.rest, want)
	r.rest, r.other = rest, r.other || !found
}

// id takes characters that mean themselves in JSON, at least one.
func (r *shapeReader) id() string {
	n := 0
	for n < len(r.rest) && (web.IsBase62(r.rest[n]) || r.rest[n] == '_') {
		n++
	}
	return r.part(n)
}

// seconds takes a whole number as encoding/json writes one.
func (r *shapeReader) seconds() int64 {
	n, v := 0, int64(0)
	for n < len(r.rest) && n < 15 && r.rest[n] >= '0' && r.rest[n] <= '9' {
		v = v*10 + int64(r.rest[n]-'0')
		n++
	}
	if digits := r.part(n); n > 1 && digits[0] == '0' {
		r.other = true
	}
	return v
}

func (r *shapeReader) part(n int) string {
	r.other = r.other || n == 0
	part := r.rest[:n]
	r.rest = r.rest[n:]
	return part
}

// maxSignature is the length of the longest signature, in bytes.
const maxSignature = 64

var strictBase64 = base64.RawURLEncoding.Strict()

// maxOwnPayload is longer than the claims of a token of this node's own, in bytes, unless its issuer's name is very long.
const maxOwnPayload = 1 << 10

// verifyOwn is the fast path of verifyFully, for a token with key's header and Sluice's own layout. For any other layout ours
// is false and nothing is decided. The JWT library checks the signature. The decoder checks the base64url, except for line
// breaks, which it would skip.
func (t *Tokens) verifyOwn(key *signingKey, raw []byte, now time.Time) (cl Claims, ours bool, err error) {
	first, last := bytes.IndexByte(raw, '.'), bytes.LastIndexByte(raw, '.')
	if first == last || bytes.IndexByte(raw, '\n') >= 0 || bytes.IndexByte(raw, '\r') >= 0 {
		return Claims{}, false, nil
	}
	payload, signature := raw[first+1:last], raw[last+1:]
	if strictBase64.DecodedLen(len(payload)) > maxOwnPayload {
		return Claims{}, false, nil
	}
	var text [maxOwnPayload]byte
	n, err := strictBase64.Decode(text[:], payload)
	if err != nil {
		return Claims{}, false, nil
	}
	cl, issued, expires, ours := t.shape.read(string(text[:n]))
	if !ours || strictBase64.DecodedLen(len(signature)) > maxSignature {
		return Claims{}, false, nil
	}
	signed := make([]byte, maxSignature)
	if n, err = strictBase64.Decode(signed, signature); err != nil {
		return Claims{}, false, nil
	}
	switch {
	case key.method.Verify(string(raw[:last]), signed[:n], key.verify) != nil:
		return Claims{}, true, ErrTokenInvalid
	case !now.Before(time.Unix(expires, 0)):
		return Claims{}, true, ErrTokenExpired
	}
	cl, err = cl.plausible(issued, expires, now)
	return cl, true, err
}
