package issuer

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"sluice/authapi/apitest/authtest/issuertest"
)

func TestKeys_LastOneWithdrawn(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	set := func(key jose.JSONWebKey) string { return i.JSON(m{"keys": []any{key}}) }
	var document atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, document.Load().(string)) }))
	t.Cleanup(server.Close)
	s := Settings{Issuer: i.Name, Audience: []string{issuertest.Audience}, JWKSURL: server.URL}
	for answer, withdraws := range map[string]bool{
		`{"keys":[]}`: true, `{"keys":null}`: true,
		set(jose.JSONWebKey{Key: i.Key.Public(), KeyID: "first", Use: "enc"}):       true,
		set(jose.JSONWebKey{Key: issuertest.RSA(t, 1024).Public(), KeyID: "first"}): true,
		`{}`: false, `null`: false, `{"error":"busy"}`: false, `{"keys":"none"}`: false, `<html>`: false, ``: false,
	} {
		document.Store(set(jose.JSONWebKey{Key: i.Key.Public(), KeyID: "first"}))
		dir := t.TempDir()
		f := open(t, dir, s)
		known := f.valid(i.Token(nil))
		document.Store(answer)
		for range 2 { // the first may only join the first fetch
			f.at = f.at.Add(demandPause)
			f.ask(i.Sign("RS256", i.Key, m{"kid": "unknown"}, i.JSON(i.Claims(nil))))
		}
		_, err := f.ask(i.Token(nil))
		f.Close()
		document.Store("down")
		_, restarted := open(t, dir, s).ask(i.Token(nil))
		if known.Withdrawn() != withdraws || (err != nil) != withdraws || (restarted != nil) != withdraws {
			t.Errorf("after %.40s: withdrawn %v, then %v, after a restart %v", answer, known.Withdrawn(), err, restarted)
		}
	}
}

func TestKeys_ManyAndBothNamesOfEd25519(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	_, key, _ := ed25519.GenerateKey(rand.Reader)
	names := []string{"EdDSA", "Ed25519"}
	for n := range 300 {
		i.Publish(fmt.Sprint(n), key, m{"alg": names[n%2]})
	}
	for _, algorithms := range [][]string{nil, names[:1], names[1:]} {
		s := settingsOf(i)
		s.Algorithms = algorithms
		if mistakes := Check([]Settings{s}); mistakes != nil {
			t.Fatal(mistakes)
		}
		f := open(t, "", s)
		for n := range 300 {
			f.valid(i.Sign("EdDSA", key, m{"kid": fmt.Sprint(n), "alg": names[n/2%2]}, i.JSON(i.Claims(nil))))
		}
		f.refused(i.Sign("RS256", i.Key, m{"alg": "Ed25519"}, i.JSON(i.Claims(nil))), "not a key for Ed25519")
	}
}

func TestKeys_Sizes(t *testing.T) {
	t.Parallel()
	ones := func(n int) string { return strictBase64.EncodeToString(bytes.Repeat([]byte{0xff}, n)) }
	rsa := func(bits int) string { return fmt.Sprintf(`{"kty":"RSA","e":"AQAB","n":%q}`, ones(bits/8)) }
	edwards := func(x []byte) string {
		return fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","x":%q}`, strictBase64.EncodeToString(x))
	}
	public, _, _ := ed25519.GenerateKey(rand.Reader)
	for _, test := range []struct {
		name, key string
		usable    bool
	}{
		{"RSA of 2040 bits", rsa(2040), false},
		{"RSA of 2048 bits", rsa(2048), true},
		{"RSA of 8192 bits", rsa(8192), true},
		{"RSA of 8200 bits", rsa(8200), false},
		{"Ed25519", edwards(public), true},
		{"Ed25519 that is too short", edwards(public[1:]), false},
		{"Ed25519 that is too long", edwards(append([]byte{1}, public...)), false},
		{"Ed25519 of zeros, for which anybody can sign", edwards(make([]byte, ed25519.PublicKeySize)), false},
	} {
		if _, flaw := readKey([]byte(test.key)); (flaw == "") != test.usable {
			t.Errorf("%s: the flaw is %q, want usable = %t", test.name, flaw, test.usable)
		}
	}
}

func TestKeys_BehindAToken(t *testing.T) {
	t.Parallel()
	i, file := issuertest.Start(t, issuertest.Okta), filepath.Join(t.TempDir(), "token")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "/keys", http.StatusFound)
			return
		}
		// The key is named after the token that has fetched it.
		io.WriteString(w, i.JSON(m{"keys": []any{jose.JSONWebKey{Key: i.Key.Public(), KeyID: r.Header.Get("Authorization")}}}))
	}))
	t.Cleanup(server.Close)
	s := Settings{Issuer: i.Name, Audience: []string{issuertest.Audience}, JWKSURL: server.URL + "/keys", JWKSTokenFile: file}
	f, token := open(t, ""), ""
	for _, secret := range []string{"first", "renewed"} {
		if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		f.Configure([]Settings{s})
		token = i.Sign("RS256", i.Key, m{"kid": "Bearer " + secret}, i.JSON(i.Claims(nil)))
		f.ask(token) // may only join the previous fetch
		f.at = f.at.Add(demandPause)
		f.valid(token)
	}
	s.JWKSURL = server.URL + "/moved"
	open(t, "", s).refused(token, ErrUnavailable.Error())
}
