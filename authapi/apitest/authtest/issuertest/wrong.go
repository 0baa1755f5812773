package issuertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// Wrong returns forged and wrong tokens by name, for an Auth0 issuer whose organization claim is org_id. It publishes keys, so call it
// before the first fetch. other is a second trusted issuer.
func (i *Issuer) Wrong(other *Issuer) map[string]string {
	curve, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	weak := RSA(i.tb, 1024)
	i.Publish("curve", curve, nil)
	i.Publish("weak", weak, nil)
	i.Publish("enc", i.Key, M{"use": "enc"})
	i.Publish("wrap", i.Key, M{"key_ops": []string{"wrapKey"}})
	i.Publish("leaked", i.Key, M{"d": encode(string(i.Key.D.Bytes()))})
	i.keys.Store("shared", M{"kid": "shared", "kty": "oct", "k": encode(ClientSecret)})

	claims, now := i.JSON(i.Claims(nil)), i.Now().Unix()
	sign := func(claims string) string { return i.Sign("RS256", i.Key, nil, claims) }
	good := sign(claims)
	part := strings.Split(good, ".")
	der, _ := x509.MarshalPKIXPublicKey(i.Key.Public())
	wrong := map[string]string{
		"HS256 with the key as DER":     i.Sign("HS256", der, nil, claims),
		"HS256 with the key as PEM":     i.Sign("HS256", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), nil, claims),
		"HS512 with the modulus":        i.Sign("HS512", i.Key.N.Bytes(), nil, claims),
		"HS256 with a published secret": i.Sign("HS256", []byte(ClientSecret), M{"kid": "shared"}, claims),
		"PS256 with a key for RS256":    i.Sign("PS256", i.Key, nil, claims),
		"RS512 with a key for RS256":    i.Sign("RS512", i.Key, nil, claims),
		"ES256 under an RSA key's id":   i.Sign("ES256", curve, nil, claims),
		"a weak key":                    i.Sign("RS256", weak, M{"kid": "weak"}, claims),
		"the other issuer's key":        i.Sign("RS256", other.Key, nil, claims),
		"the other key without an id":   i.Sign("RS256", other.Key, M{"kid": nil}, claims),
		"jku":                           i.Sign("RS256", other.Key, M{"jku": other.JWKSURL}, claims),
		"x5u":                           i.Sign("RS256", other.Key, M{"x5u": other.JWKSURL}, claims),
		"jwk":                           i.Sign("RS256", other.Key, M{"kid": nil, "jwk": jose.JSONWebKey{Key: other.Key.Public()}}, claims),
		"an ECDSA signature of zeros":   encode(`{"alg":"ES256","kid":"curve"}`) + "." + part[1] + "." + encode(string(make([]byte, 64))),
		"changed claims":                part[0] + "." + encode(strings.Replace(claims, "alice", "admin", 2)) + "." + part[2],
		"a changed header":              encode(`{"alg":"RS256"}`) + "." + part[1] + "." + part[2],
		"no signature":                  part[0] + "." + part[1] + ".",
		"two parts":                     part[0] + "." + part[1],
		"four parts":                    good + "." + part[2],
		"a short signature":             good[:len(good)-6],
		"padding":                       good + "==",
		"respelled base64":              good[:len(good)-1] + string(good[len(good)-1]+1),
		"many dots":                     strings.Repeat(".", 4000),
		"sub twice":                     sign(`{"sub":"admin",` + claims[1:]),
		"sub twice, escaped":            sign(`{"s\u0075b":"admin",` + claims[1:]),
		"half a surrogate pair":         sign(strings.Replace(claims, `"alice"`, `"\ud800"`, 1)),
		"text after the claims":         sign(claims + "{}"),
		"claims in a list":              sign("[" + claims + "]"),
	}
	for _, none := range []string{"none", "None", "NONE", ""} {
		wrong["unsigned, alg "+none] = encode(`{"kid":"first","alg":"`+none+`"}`) + "." + part[1] + "."
	}
	for name, values := range map[string][]any{
		"alg": {nil, "rs256", []string{"RS256"}}, "kid": {"unknown", "../first", 1, "curve", "enc", "wrap", "leaked"},
		"typ": {"logout+jwt", "dpop+jwt", 1}, "crit": {[]string{"exp"}}, "b64": {false},
	} {
		for _, v := range values {
			wrong["header "+name+" "+i.JSON(v)] = i.Sign("RS256", i.Key, M{name: v}, claims)
		}
	}
	const id = "_01m85wnfw5mc5w8pf8w61nmjva"
	for name, values := range map[string][]any{
		"iss":    {nil, "", "sluice", other.Name, strings.TrimSuffix(i.Name, "/"), i.Name + "x", strings.ToUpper(i.Name), []string{i.Name}},
		"aud":    {nil, "", "web", Audience + "2", strings.ToUpper(Audience), []string{}, []string{"a", "b"}, 1, M{Audience: true}, [][]string{{Audience}}},
		"exp":    {nil, 0, -1, now - 1, now * 1000, 1e300, "9999999999", true},
		"nbf":    {now + 1800, "0"},
		"iat":    {now + 1800},
		"sub":    {nil, "", " alice", "a\r\nX-Auth-Key: k", "a\x00", true, []string{"alice"}, M{}, strings.Repeat("a", 513), "usr" + id, "key" + id, strings.ToUpper("usr" + id)},
		"org_id": {"org" + id, []string{"org" + id}, "a\nb"},
		"typ":    {"ID", "Refresh"}, "token_use": {"id"}, "cnf": {M{"jkt": "x"}},
	} {
		for _, v := range values {
			wrong[name+" "+i.JSON(v)] = i.Token(M{name: v})
		}
	}
	return wrong
}
