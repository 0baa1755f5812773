package issuer

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"sluice/authapi/apitest/authtest/issuertest"
)

// must returns the result of a call that cannot fail with a test's own keys.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func newECKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func pemOf(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

func publicPEM(key crypto.Signer) string {
	return pemOf("PUBLIC KEY", must(x509.MarshalPKIXPublicKey(key.Public())))
}

// certificatePEM returns a certificate that has expired long ago.
func certificatePEM(name string, key crypto.Signer, authority string, signer crypto.Signer) string {
	named := func(name string) *x509.Certificate {
		return &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}}
	}
	return pemOf("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, named(name), named(authority), key.Public(), signer)))
}

func openStatic(t *testing.T, i *issuertest.Issuer, text string) *fixture {
	t.Helper()
	if err, unusable := CheckKeySet(text), UnusableKeys(text); err != nil || unusable != nil {
		t.Fatalf("%s: got %v and %v, want no mistake", text, err, unusable)
	}
	return open(t, "", Settings{Issuer: i.Name, Audience: []string{issuertest.Audience}, JWKS: text})
}

func TestStaticKeys_PEM(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	_, edwards, _ := ed25519.GenerateKey(rand.Reader)
	var others string // more than a fetched set would try
	for range 2 * maxTries {
		others += publicPEM(newECKey())
	}
	for algorithm, key := range map[string]crypto.Signer{"RS256": i.Key, "ES256": newECKey(), "EdDSA": edwards} {
		texts := []string{publicPEM(key), certificatePEM("jobs", key, "jobs", key), others + publicPEM(key)}
		if algorithm == "RS256" {
			texts = append(texts, pemOf("RSA PUBLIC KEY", x509.MarshalPKCS1PublicKey(&i.Key.PublicKey)))
		}
		for _, text := range texts {
			for _, lineBreak := range []string{"\n", "\r\n", "\n    ", " ", "", `\n`} {
				f := openStatic(t, i, "subject=CN = jobs\n"+strings.ReplaceAll(text, "\n", lineBreak))
				for _, header := range []m{{"kid": "any"}, {"kid": nil}} {
					f.valid(i.Sign(algorithm, key, header, i.JSON(i.Claims(nil))))
				}
				f.refused(i.Sign("ES256", newECKey(), m{"kid": "any"}, i.JSON(i.Claims(nil))), "matches its signature")
			}
		}
	}
}

func TestStaticKeys_AuthoritiesOfAChainSignNoTokens(t *testing.T) {
	t.Parallel()
	i, leaf, authority := issuertest.Start(t, issuertest.Okta), newECKey(), newECKey()
	f := openStatic(t, i, certificatePEM("jobs", leaf, "ca", authority)+certificatePEM("ca", authority, "ca", authority))
	f.valid(i.Sign("ES256", leaf, nil, i.JSON(i.Claims(nil))))
	f.refused(i.Sign("ES256", authority, nil, i.JSON(i.Claims(nil))), "the setting jwks")
}

func TestStaticKeys_NoSecretBesidePEM(t *testing.T) {
	t.Parallel()
	key := newECKey()
	public, der := publicPEM(key), must(x509.MarshalPKCS8PrivateKey(key))
	private, asJWK := pemOf("PRIVATE KEY", der), string(must(json.Marshal(jose.JSONWebKey{Key: key})))
	for _, secret := range []string{
		private, strings.ToLower(private), pemOf("PUBLIC KEY", der), pemOf("PUBLIC KEY", must(x509.MarshalECPrivateKey(key))), asJWK,
		strings.Split(private, "-----")[2], "Private-Key: (256 bit)\npriv:\n  00:a1", "-----BEGIN PUBLIC KEY-----\n" + asJWK,
	} {
		for _, text := range []string{public + secret, "remark\n" + secret + "\n" + public} {
			if CheckKeySet(text) == nil {
				t.Errorf("%s: got no error, want one", text)
			}
		}
	}
	if err := CheckKeySet(private); !errors.Is(err, errSecretKey) {
		t.Errorf("a private key: got %v, want %v", err, errSecretKey)
	}
}

func TestStaticKeys_ACoordinateIsANumber(t *testing.T) {
	t.Parallel()
	i, key := issuertest.Start(t, issuertest.Okta), newECKey()
	for must(key.PublicKey.Bytes())[1] != 0 {
		key = newECKey()
	}
	point := must(key.PublicKey.Bytes())
	for zeros := range 3 {
		x := append(make([]byte, zeros), point[2:33]...)
		text := i.JSON(m{"kty": "EC", "crv": "P-256", "x": strictBase64.EncodeToString(x), "y": strictBase64.EncodeToString(point[33:])})
		openStatic(t, i, text).valid(i.Sign("ES256", key, nil, i.JSON(i.Claims(nil))))
	}
}

func TestUnusableKeys_NamesEachMistake(t *testing.T) {
	t.Parallel()
	text := func(key crypto.Signer, id string) string {
		return string(must(json.Marshal(jose.JSONWebKey{Key: key.Public(), KeyID: id})))
	}
	first, second, small := text(newECKey(), "a"), text(newECKey(), "b"), issuertest.RSA(t, 1024)
	beside := func(key string) string { return `{"keys": [` + first + ", " + key + "]}" }
	with := func(members string) string { return beside("{" + members + ", " + second[1:]) }
	good := publicPEM(newECKey())
	for set, want := range map[string]string{
		with(`"use": "enc"`): "", with(`"key_ops": ["deriveKey"]`): "", with(`"alg": "ECDH-ES"`): "",
		with(`"use": "signature"`):                                  `key 2 (kid "b"): its use`,
		with(`"key_ops": ["sign"]`):                                 `key 2 (kid "b"): its use or key_ops`,
		with(`"alg": "RS256"`):                                      "no supported algorithm",
		with(`"use": 1`):                                            "the wrong type",
		beside(text(small, "b")):                                    "1024 bits",
		beside(strings.Replace(second, `"x":"`, `"x":" `, 1)):       "its x is not base64url",
		beside(`{"keys": [` + second + "]}"):                        "key 2: it still has its own",
		beside(fmt.Sprintf("%q", second)):                           "not a JSON object",
		`[` + first[:len(first)-1] + ", " + second[1:] + "]":        "an object of its own",
		`{"keys": [` + first + `], "keys": [` + second + "]}":       "an object of its own",
		`{"keys": [` + first + `], "next": ` + second + "}":         "an object of its own",
		good + publicPEM(small):                                     "key 2: it has 1024 bits",
		good[:len(good)-10] + good:                                  "key 1: its BEGIN or END line",
		good + strings.Replace(good, "-----\n", "-----\n\u200b", 1): "key 2: U+200B",
	} {
		var got string
		for _, k := range UnusableKeys(set) {
			got += k.Name + ": " + k.Flaw + "\n"
		}
		if err := CheckKeySet(set); err != nil || !strings.Contains(got, want) || strings.Count(got, "\n") != min(len(want), 1) {
			t.Errorf("%s: got %v and %q, want only %q", set, err, got, want)
		}
	}
}

// Whichever characters the second key loses, it still verifies its tokens, or the mistake is named.
func TestUnusableKeys_NoKeyIsLostInSilence(t *testing.T) {
	t.Parallel()
	i, first, second := issuertest.Start(t, issuertest.Okta), newECKey(), newECKey()
	asJWK := func(key crypto.Signer) string { return i.JSON(jose.JSONWebKey{Key: key.Public()}) }
	token := i.Sign("ES256", second, nil, i.JSON(i.Claims(nil)))
	for form, key := range map[string]string{"[" + asJWK(first) + ",%s]": asJWK(second), publicPEM(first) + "%s": publicPEM(second)} {
		for at := range len(key) {
			for lost := 1; lost <= 4 && at+lost <= len(key); lost++ {
				text := fmt.Sprintf(form, key[:at]+key[at+lost:])
				set, err := readStaticKeys(text)
				if err != nil || set.unusable != nil {
					continue
				}
				if _, _, err := set.keys.Verify(token); err != nil {
					t.Fatalf("%s has no mistake, but its second key's token gets %v", text, err)
				}
			}
		}
	}
}

func FuzzStaticKeys(f *testing.F) {
	key := newECKey()
	f.Add(publicPEM(key) + certificatePEM("jobs", key, "ca", key))
	f.Add(string(must(json.Marshal([]jose.JSONWebKey{{Key: key.Public()}}))))
	f.Add("{\u00a0")
	f.Fuzz(func(t *testing.T, text string) {
		if set, err := readStaticKeys(text); (err == nil) != (len(set.keys) > 0) {
			t.Errorf("got %d keys and %v, want either keys or an error", len(set.keys), err)
		}
	})
}
