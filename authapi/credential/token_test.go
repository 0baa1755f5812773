package credential

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi/apiconfig"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// keyState is a state that has only signing keys.
type keyState struct {
	replica.State
	epoch uint64
	keys  []state.SigningKey
}

func (s *keyState) Epoch() uint64 { return s.epoch }

func (s *keyState) SigningKeys() ([]state.SigningKey, error) { return s.keys, nil }

// plainSealer encrypts nothing, but opens a text only for the purpose that it was sealed for.
type plainSealer struct{ Sealer }

func (plainSealer) Seal(purpose string, plain []byte) ([]byte, error) {
	return append([]byte(purpose), plain...), nil
}

func (plainSealer) Open(purpose string, sealed []byte) ([]byte, error) {
	plain, ok := bytes.CutPrefix(sealed, []byte(purpose))
	if !ok {
		return nil, errors.New("sealed for another purpose")
	}
	return plain, nil
}

func b64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// signHS256 signs a header and claims as they are.
func signHS256(secret []byte, header, claims string) string {
	text := b64([]byte(header)) + "." + b64([]byte(claims))
	h := hmac.New(sha256.New, secret)
	h.Write([]byte(text))
	return text + "." + b64(h.Sum(nil))
}

const (
	testUser    = "usr_01kjvktcgrkn81sjjj0jsgrq24"
	testSession = "ses_01kjvktcgrkn81sjjj0jsgrq24"
)

// payload makes claims; change has pairs of name and value, nil to leave one out.
func payload(change ...any) string {
	claims := map[string]any{
		"iss": "sluice", "aud": []string{"sluice"}, "sub": testUser, "sid": testSession, "jti": "tok_1", "org": "org_1",
		"iat": start.Unix(), "exp": start.Unix() + 3600,
	}
	for i := 0; i < len(change); i += 2 {
		if change[i+1] == nil {
			delete(claims, change[i].(string))
		} else {
			claims[change[i].(string)] = change[i+1]
		}
	}
	return encode(claims)
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// start is a moment well inside a minute.
var start = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

// tokenBench has three known signing keys, one of each algorithm, of which HS256 signs.
type tokenBench struct {
	tokens *Tokens
	state  *keyState
	sealer Sealer
	secret []byte // of HS256
	hs     state.SigningKey
	ed, es state.SigningKey
}

func newTokenBench(t testing.TB) *tokenBench {
	t.Helper()
	b := &tokenBench{sealer: plainSealer{}, state: &keyState{}}
	var err error
	b.tokens = newTokens(Config{State: b.state, Sealer: b.sealer, Auth: apiconfig.Auth{TokenTTL: time.Hour}})
	for alg, into := range map[string]*state.SigningKey{"EdDSA": &b.ed, "ES256": &b.es} {
		if *into, err = GenerateSigningKey(b.sealer, alg, start, start); err != nil {
			t.Fatal(err)
		}
	}
	b.secret = []byte("0123456789abcdef0123456789abcdef")
	b.hs = state.SigningKey{ID: "00112233445566ff", Algorithm: "HS256", CreatedAt: start.UnixMilli(), SignsFrom: start.UnixMilli()}
	if b.hs.SealedSecret, err = b.sealer.Seal(SigningKeyPurpose(b.hs.ID), b.secret); err != nil {
		t.Fatal(err)
	}
	b.state.keys = []state.SigningKey{b.ed, b.es, b.hs}
	return b
}

func issue(t testing.TB, b *tokenBench) string {
	t.Helper()
	token, _, err := b.tokens.IssueFor(Holder{UserID: testUser, SessionID: testSession, OrganizationID: "org_1", Deadline: Never}, start)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestVerify_Good(t *testing.T) {
	t.Parallel()
	b := newTokenBench(t)
	head := fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt"}`, b.hs.ID)
	for name, token := range map[string]string{
		"plain":                       signHS256(b.secret, head, payload()),
		"aud as a string":             signHS256(b.secret, head, payload("aud", "sluice")),
		"unknown claim":               signHS256(b.secret, head, payload("extra", 1)),
		"nbf now":                     signHS256(b.secret, head, payload("nbf", start.Unix())),
		"issued by a clock ahead":     signHS256(b.secret, head, payload("iat", start.Unix()+29)),
		"one second left":             signHS256(b.secret, head, payload("exp", start.Unix()+1)),
		"as long as it may be":        signHS256(b.secret, head, payload("exp", start.Unix()+24*3600)),
		"issued by the server itself": issue(t, b),
	} {
		cl, err := b.tokens.Verify([]byte(token), start)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if cl.UserID != testUser || cl.SessionID != testSession || cl.OrganizationID != "org_1" || cl.TokenID == "" || cl.ExpiresAt <= start.UnixMilli() {
			t.Errorf("%s: claims %+v", name, cl)
		}
	}
}

// TestIssue_HasAllClaims looks for what libraries want of an access token (RFC 9068, section 2.2).
func TestIssue_HasAllClaims(t *testing.T) {
	t.Parallel()
	b := newTokenBench(t)
	var got map[string]any
	if text, err := base64.RawURLEncoding.DecodeString(strings.Split(issue(t, b), ".")[1]); err != nil || json.Unmarshal(text, &got) != nil {
		t.Fatalf("claims %q, %v", text, err)
	}
	for name, want := range map[string]any{
		"iss": "sluice", "exp": float64(start.Unix() + 3600), "aud": []any{"sluice"}, "sub": testUser, "client_id": "sluice", "iat": float64(start.Unix()), "jti": got["jti"],
	} {
		if got[name] == nil || encode(got[name]) != encode(want) {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}
}

func TestVerify_Attacks(t *testing.T) {
	t.Parallel()
	b := newTokenBench(t)
	kid := b.hs.ID
	head := fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt"}`, kid)
	good := signHS256(b.secret, head, payload())
	parts := strings.Split(good, ".")
	header := func(s string) string { return signHS256(b.secret, s, payload()) }
	with := func(change ...any) string { return signHS256(b.secret, head, payload(change...)) }
	// The public keys as anybody can get them, misused as HMAC secrets.
	edPublic, esPublic := b.ed.Public, b.es.Public
	edKey, err := x509.ParsePKIXPublicKey(edPublic)
	if err != nil {
		t.Fatal(err)
	}
	edRaw := []byte(edKey.(ed25519.PublicKey))
	edHead := fmt.Sprintf(`{"alg":"EdDSA","kid":%q,"typ":"at+jwt"}`, b.ed.ID)
	esHead := fmt.Sprintf(`{"alg":"ES256","kid":%q,"typ":"at+jwt"}`, b.es.ID)
	mac512 := func() string {
		text := b64([]byte(strings.Replace(head, "HS256", "HS512", 1))) + "." + parts[1]
		h := hmac.New(sha512.New, b.secret)
		h.Write([]byte(text))
		return text + "." + b64(h.Sum(nil))
	}
	ownEd := func() string { // signed by a key of the attacker's
		_, private, _ := ed25519.GenerateKey(nil)
		text := b64([]byte(edHead)) + "." + parts[1]
		return text + "." + b64(ed25519.Sign(private, []byte(text)))
	}
	ownES := func() string {
		private, _ := ecdsa.GenerateKey(elliptic.P256(), nil)
		tok := jwt.New(jwt.SigningMethodES256)
		text := b64([]byte(esHead)) + "." + parts[1]
		sig, err := tok.Method.Sign(text, private)
		if err != nil {
			t.Fatal(err)
		}
		return text + "." + b64(sig)
	}
	lastBit := func(s string) string { // another spelling of the same bytes, where the last character has spare bits
		const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
		i := strings.IndexByte(alphabet, s[len(s)-1])
		return s[:len(s)-1] + string(alphabet[i^1])
	}
	zeroSig := b64(make([]byte, 64))
	invalid, expired, unknown := ErrTokenInvalid, ErrTokenExpired, ErrUnknownKey
	for _, c := range []struct {
		name, token string
		want        error
	}{
		// Form.
		{"empty", "", invalid},
		{"one part", "abc", invalid},
		{"two parts", parts[0] + "." + parts[1], invalid},
		{"four parts", good + ".x", invalid},
		{"five parts, as of JWE", good + ".x.y", invalid},
		{"empty header", "." + parts[1] + "." + parts[2], invalid},
		{"empty claims", parts[0] + ".." + parts[2], invalid},
		{"empty signature", parts[0] + "." + parts[1] + ".", invalid},
		{"periods only", strings.Repeat(".", 2000), invalid},
		{"too long", good + strings.Repeat("A", 2048), invalid},
		{"too long but signed", with("pad", strings.Repeat("x", 2048)), invalid},
		{"padding", good + "=", invalid},
		{"line break at the end", good + "\n", invalid},
		{"line break inside the signature", parts[0] + "." + parts[1] + "." + parts[2][:9] + "\n" + parts[2][9:], invalid},
		{"line break inside the claims", parts[0] + "." + parts[1][:9] + "\r\n" + parts[1][9:] + "." + parts[2], invalid},
		{"space before", " " + good, invalid},
		{"NUL", good + "\x00", invalid},
		{"standard alphabet", strings.NewReplacer("-", "+", "_", "/").Replace(good) + "+", invalid},
		{"not ASCII", good[:20] + "é" + good[20:], invalid},
		{"another spelling of the signature", lastBit(good), invalid},
		{"another spelling of the header", lastBit(parts[0]) + "." + parts[1] + "." + parts[2], invalid},
		// Algorithm.
		{"none", b64([]byte(`{"alg":"none","typ":"JWT"}`)) + "." + parts[1] + ".x", invalid},
		{"none with the kid", b64([]byte(strings.Replace(head, "HS256", "none", 1))) + "." + parts[1] + ".AA", invalid},
		{"None", b64([]byte(strings.Replace(head, "HS256", "None", 1))) + "." + parts[1] + ".AA", invalid},
		{"nOnE", b64([]byte(strings.Replace(head, "HS256", "nOnE", 1))) + "." + parts[1] + ".AA", invalid},
		{"lower case", header(strings.Replace(head, "HS256", "hs256", 1)), invalid},
		{"no algorithm", header(fmt.Sprintf(`{"kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"algorithm is a number", header(strings.Replace(head, `"HS256"`, `256`, 1)), invalid},
		{"HS512 with the same secret", mac512(), invalid},
		{"HS384", header(strings.Replace(head, "HS256", "HS384", 1)), invalid},
		{"RS256", header(strings.Replace(head, "HS256", "RS256", 1)), invalid},
		{"EdDSA under the kid of HS256", header(strings.Replace(head, "HS256", "EdDSA", 1)), invalid},
		{"HS256 under the kid of EdDSA, its public key as secret", signHS256(edPublic, strings.Replace(edHead, "EdDSA", "HS256", 1), payload()), invalid},
		{"the same with the raw key", signHS256(edRaw, strings.Replace(edHead, "EdDSA", "HS256", 1), payload()), invalid},
		{"header of EdDSA, signature of HS256 by its public key", signHS256(edPublic, edHead, payload()), invalid},
		{"the same with the raw key and the header of EdDSA", signHS256(edRaw, edHead, payload()), invalid},
		{"header of ES256, signature of HS256 by its public key", signHS256(esPublic, esHead, payload()), invalid},
		{"the same with PEM", signHS256([]byte("-----BEGIN PUBLIC KEY-----\n"+base64.StdEncoding.EncodeToString(esPublic)+"\n-----END PUBLIC KEY-----\n"), esHead, payload()), invalid},
		{"ES256 with r = s = 0", b64([]byte(esHead)) + "." + parts[1] + "." + zeroSig, invalid},
		{"EdDSA of zeros", b64([]byte(edHead)) + "." + parts[1] + "." + zeroSig, invalid},
		{"EdDSA by another key", ownEd(), invalid},
		{"ES256 by another key", ownES(), invalid},
		{"the HS256 secret under the header of ES256", signHS256(b.secret, esHead, payload()), invalid},
		// Key.
		{"no kid", header(`{"alg":"HS256","typ":"at+jwt"}`), invalid},
		{"empty kid", header(`{"alg":"HS256","kid":"","typ":"at+jwt"}`), invalid},
		{"kid that nobody has", header(`{"alg":"HS256","kid":"ffffffffffffffff","typ":"at+jwt"}`), unknown},
		{"kid in capitals", header(strings.Replace(head, kid, strings.ToUpper(kid), 1)), invalid},
		{"kid is a path", header(`{"alg":"HS256","kid":"../../../dev/null","typ":"at+jwt"}`), invalid},
		{"kid is SQL", header(`{"alg":"HS256","kid":"' UNION SELECT 1 --","typ":"at+jwt"}`), invalid},
		{"kid is a number", header(`{"alg":"HS256","kid":112233445566,"typ":"at+jwt"}`), invalid},
		{"kid is an array", header(`{"alg":"HS256","kid":["00112233445566ff"],"typ":"at+jwt"}`), invalid},
		{"kid twice", header(fmt.Sprintf(`{"alg":"HS256","kid":"ffffffffffffffff","kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"alg twice", header(fmt.Sprintf(`{"alg":"none","alg":"HS256","kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"empty secret", signHS256(nil, head, payload()), invalid},
		{"secret of zeros", signHS256(make([]byte, 32), head, payload()), invalid},
		{"secret is the kid", signHS256([]byte(kid), head, payload()), invalid},
		// Other header members.
		{"jku", header(fmt.Sprintf(`{"alg":"HS256","jku":"https://evil.example/jwks.json","kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"jwk", header(fmt.Sprintf(`{"alg":"HS256","jwk":{"kty":"oct","k":"AA"},"kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"x5u", header(fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt","x5u":"https://evil.example"}`, kid)), invalid},
		{"x5c", header(fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt","x5c":["AA"]}`, kid)), invalid},
		{"crit", header(fmt.Sprintf(`{"alg":"HS256","crit":["exp"],"kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"b64 false", header(fmt.Sprintf(`{"alg":"HS256","b64":false,"crit":["b64"],"kid":%q,"typ":"at+jwt"}`, kid)), invalid},
		{"zip", header(fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt","zip":"DEF"}`, kid)), invalid},
		{"typ JWT", header(strings.Replace(head, "at+jwt", "JWT", 1)), invalid},
		{"no typ", header(fmt.Sprintf(`{"alg":"HS256","kid":%q}`, kid)), invalid},
		{"typ of another kind of token", header(strings.Replace(head, "at+jwt", "logout+jwt", 1)), invalid},
		{"spaces in the header", header(strings.Replace(head, ":", ": ", 1)), invalid},
		{"escapes in the header", header(strings.Replace(head, "HS256", `HS\u00325\u0036`, 1)), invalid},
		{"header is an array", header(`["HS256"]`), invalid},
		{"header is null", header(`null`), invalid},
		{"header is not JSON", header(`{`), invalid},
		// Signature.
		{"claims of another token", parts[0] + "." + b64([]byte(payload("sub", "usr_admin"))) + "." + parts[2], invalid},
		{"signature cut", good[:len(good)-4], invalid},
		{"signature of zeros", parts[0] + "." + parts[1] + "." + b64(make([]byte, 32)), invalid},
		{"signature doubled", parts[0] + "." + parts[1] + "." + parts[2] + parts[2], invalid},
		// Claims, rightly signed.
		{"claims are not JSON", signHS256(b.secret, head, `{"sub":`), invalid},
		{"claims are an array", signHS256(b.secret, head, `[]`), invalid},
		{"claims are null", signHS256(b.secret, head, `null`), invalid},
		{"no exp", with("exp", nil), invalid},
		{"exp null", signHS256(b.secret, head, strings.Replace(payload(), fmt.Sprint(start.Unix()+3600), "null", 1)), invalid},
		{"exp 0", with("exp", 0), expired},
		{"exp negative", with("exp", -1), expired},
		{"exp is text", with("exp", "tomorrow"), invalid},
		{"exp is a number in text", with("exp", fmt.Sprint(start.Unix()+3600)), invalid},
		{"exp has a fraction", with("exp", float64(start.Unix()+3600)+0.5), invalid},
		{"exp is now", with("exp", start.Unix(), "iat", start.Unix()-60), expired},
		{"expired", with("exp", start.Unix()-1, "iat", start.Unix()-60), expired},
		{"expired and of another issuer", with("exp", start.Unix()-1, "iat", start.Unix()-60, "iss", "x"), invalid},
		{"lives for years", with("exp", start.Unix()+10*365*86400), invalid},
		{"lives a second too long", with("exp", start.Unix()+24*3600+1), invalid},
		{"exp beyond all numbers", signHS256(b.secret, head, strings.Replace(payload(), fmt.Sprint(start.Unix()+3600), "1e400", 1)), invalid},
		{"exp before iat", with("exp", start.Unix()+10, "iat", start.Unix()+20), invalid},
		{"no iat", with("iat", nil), invalid},
		{"iat in the future", with("iat", start.Unix()+31), invalid},
		{"iat is text", with("iat", "now"), invalid},
		{"nbf in the future", with("nbf", start.Unix()+1), invalid},
		{"no iss", with("iss", nil), invalid},
		{"another iss", with("iss", "https://evil.example"), invalid},
		{"iss is an array", with("iss", []string{"sluice"}), invalid},
		{"no aud", with("aud", nil), invalid},
		{"empty aud", with("aud", []string{}), invalid},
		{"another aud", with("aud", "other"), invalid},
		{"two auds", with("aud", []string{"sluice", "other"}), invalid},
		{"aud is a number", with("aud", 5), invalid},
		{"no sub", with("sub", nil), invalid},
		{"empty sub", with("sub", ""), invalid},
		{"sub is a key", with("sub", "key_01kjvktcgrkn81sjjj0jsgrq24"), invalid},
		{"sub is a number", with("sub", 5), invalid},
		{"no sid", with("sid", nil), invalid},
		{"sid of another form", with("sid", "session"), invalid},
		{"no jti", with("jti", nil), invalid},
		{"empty jti", with("jti", ""), invalid},
	} {
		if _, err := b.tokens.Verify([]byte(c.token), start); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
	}
}

// A token that was good once is remembered, but not beyond its own time or its key's.
func TestVerify_RemembersNoLongerThanItHolds(t *testing.T) {
	t.Parallel()
	b := newTokenBench(t)
	token := []byte(signHS256(b.secret, fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt"}`, b.hs.ID), payload()))
	for range 3 {
		if _, err := b.tokens.Verify(token, start); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := b.tokens.Verify(token, start.Add(time.Hour)); !errors.Is(err, ErrTokenExpired) {
		t.Errorf("after its time: %v", err)
	}
	next, err := GenerateSigningKey(b.sealer, "HS256", start, start)
	if err != nil {
		t.Fatal(err)
	}
	until := start.Add(time.Minute)
	b.hs.VerifiesTo = until.UnixMilli()
	b.state.keys = []state.SigningKey{b.ed, b.es, b.hs, next}
	b.state.epoch++
	if _, err := b.tokens.Verify(token, until.Add(-time.Millisecond)); err != nil {
		t.Errorf("before its key's end: %v", err)
	}
	if _, err := b.tokens.Verify(token, until); !errors.Is(err, ErrTokenInvalid) {
		t.Errorf("after its key's end: %v", err)
	}
}

func FuzzVerifyToken(f *testing.F) {
	b := newTokenBench(f)
	good := signHS256(b.secret, fmt.Sprintf(`{"alg":"HS256","kid":%q,"typ":"at+jwt"}`, b.hs.ID), payload())
	f.Add([]byte(good))
	f.Add([]byte(signHS256(b.secret, `{"alg":"none"}`, payload())))
	f.Add([]byte("..."))
	f.Fuzz(func(t *testing.T, raw []byte) {
		cl, err := b.tokens.Verify(raw, start)
		if err == nil && !bytes.Equal(raw, []byte(good)) {
			t.Fatalf("%q verifies as %+v", raw, cl)
		}
	})
}

func BenchmarkVerifyToken(b *testing.B) {
	bench := newTokenBench(b)
	token := []byte(issue(b, bench))
	b.Run("seen", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := bench.tokens.Verify(token, start); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("new", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			b.StopTimer()
			token := []byte(issue(b, bench))
			b.StartTimer()
			if _, err := bench.tokens.Verify(token, start); err != nil {
				b.Fatal(err)
			}
		}
	})
}
