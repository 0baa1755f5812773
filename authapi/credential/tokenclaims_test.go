package credential

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// ownPayload is what the node itself writes.
func ownPayload() string {
	return fmt.Sprintf(`{"iss":"sluice","sub":%q,"aud":["sluice"],"exp":%d,"iat":%d,"jti":"tok_1","sid":%q,"org":"org_1","client_id":"sluice"}`,
		testUser, start.Unix()+3600, start.Unix(), testSession)
}

func (b *tokenBench) keys() map[string]state.SigningKey {
	return map[string]state.SigningKey{"HS256": b.hs, "EdDSA": b.ed, "ES256": b.es}
}

func (t *Tokens) keyNamed(kid string) *signingKey {
	ring, err := t.current()
	if err != nil {
		panic(err)
	}
	for _, k := range ring.keys {
		if k.record.ID == kid {
			return k
		}
	}
	panic("no signing key " + kid)
}

// SignPayload makes a token of the key with claims as they are.
func (b *tokenBench) SignPayload(kid, payload string) string {
	k := b.tokens.keyNamed(kid)
	text := k.header + "." + base64.RawURLEncoding.EncodeToString([]byte(payload))
	signature, err := k.method.Sign(text, k.sign)
	if err != nil {
		panic(err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(signature)
}

// BareSignature checks a token's signature and nothing else.
func (b *tokenBench) BareSignature(kid, token string) error {
	k := b.tokens.keyNamed(kid)
	last := strings.LastIndexByte(token, '.')
	signature, err := base64.RawURLEncoding.DecodeString(token[last+1:])
	if err != nil {
		return err
	}
	return k.method.Verify(token[:last], signature, k.verify)
}

func TestVerify_OwnClaimsWithEveryAlgorithm(t *testing.T) {
	t.Parallel()
	b := newTokenBench(t)
	cl, err := b.tokens.Verify([]byte(issue(t, b)), start)
	switch {
	case err != nil:
		t.Errorf("issued token: error is %v, want nil", err)
	case cl.UserID != testUser:
		t.Errorf("issued token: user is %q, want %q", cl.UserID, testUser)
	case cl.SessionID != testSession:
		t.Errorf("issued token: session is %q, want %q", cl.SessionID, testSession)
	case cl.OrganizationID != "org_1":
		t.Errorf("issued token: organization is %q, want %q", cl.OrganizationID, "org_1")
	case cl.TokenID == "":
		t.Errorf("issued token: token id is %q, want an id", cl.TokenID)
	case cl.IssuedAt != start.Unix()*1000:
		t.Errorf("issued token: time of issue is %v, want %v", cl.IssuedAt, start.Unix()*1000)
	case cl.ExpiresAt <= cl.IssuedAt:
		t.Errorf("issued token: expiry is %v, want a time after %v", cl.ExpiresAt, cl.IssuedAt)
	}
	for alg, k := range b.keys() {
		for name, payload := range map[string]string{
			"all": ownPayload(), "no org": strings.Replace(ownPayload(), `,"org":"org_1"`, "", 1),
			"of an older version": strings.Replace(ownPayload(), `,"client_id":"sluice"`, "", 1),
		} {
			token := b.SignPayload(k.ID, payload)
			if cl, err := b.tokens.Verify([]byte(token), start); err != nil || cl.UserID != testUser || cl.SessionID != testSession {
				t.Errorf("%s, %s: %+v, %v", alg, name, cl, err)
			}
			for i := len(token) - 1; i > strings.LastIndexByte(token, '.'); i -= 7 {
				forged := []byte(token)
				if forged[i] == 'A' {
					forged[i] = 'Q'
				} else {
					forged[i] = 'A'
				}
				if _, err := b.tokens.Verify(forged, start); !errors.Is(err, ErrTokenInvalid) {
					t.Errorf("%s: a signature with another character %d: %v", alg, i, err)
				}
			}
		}
	}
}

// BenchmarkVerifyToken_Unseen verifies a token that nothing is remembered of, beside the bare check of its signature.
func BenchmarkVerifyToken_Unseen(b *testing.B) {
	bench := newTokenBench(b)
	bench.tokens.noCache = true
	for alg, k := range bench.keys() {
		token := bench.SignPayload(k.ID, ownPayload())
		raw := []byte(token)
		b.Run(alg+"/whole", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := bench.tokens.Verify(raw, start); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(alg+"/signature", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := bench.BareSignature(k.ID, token); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
