// Package issuertest has issuers of access tokens for tests. They listen on loopback, and follow the paths, key sets and claims that
// Auth0, Keycloak, Entra ID and Okta document. Start with [Start] and [Issuer.Token].
package issuertest

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
)

// The providers.
const (
	Auth0    = "auth0"
	Keycloak = "keycloak"
	Entra    = "entra"
	Okta     = "okta"
)

// What all issuers expect.
const (
	Audience     = "orders-api"
	ClientID     = "sluice"
	ClientSecret = "a+secret/of:the%client"
)

// M is a JSON object. In a change, nil removes the member.
type M = map[string]any

var providers = map[string]struct{ path, keys, contentType string }{
	Auth0:    {"/", "/.well-known/jwks.json", "application/json; charset=utf-8"},
	Keycloak: {"/realms/example", "/realms/example/protocol/openid-connect/certs", "application/jwk-set+json"},
	Entra:    {"/tenant/v2.0", "/tenant/discovery/v2.0/keys", "text/plain"},
	Okta:     {"/oauth2/default", "/oauth2/default/v1/keys", "application/octet-stream"},
}

// Issuer is one running issuer.
type Issuer struct {
	Name, JWKSURL, IntrospectionURL string
	Key                             *rsa.PrivateKey  // published as "first"
	Now                             func() time.Time // of new tokens
	Down, Hangs                     atomic.Bool
	Fetches, Introspections         atomic.Int64

	tb           testing.TB
	provider     string
	keys, opaque sync.Map // of M
}

// Start runs an issuer until the test ends.
func Start(tb testing.TB, provider string) *Issuer {
	i := &Issuer{tb: tb, provider: provider, Key: borrowKey(tb), Now: time.Now}
	server := httptest.NewUnstartedServer(http.HandlerFunc(i.serve))
	base, p := "http://"+server.Listener.Addr().String(), providers[provider]
	i.Name, i.JWKSURL, i.IntrospectionURL = base+p.path, base+p.keys, base+"/introspect"
	more := M{"alg": "RS256"}
	switch provider {
	case Entra:
		more = M{"x5t": "first", "x5c": []string{"bm90IHJlYWQ="}, "issuer": i.Name}
	case Keycloak:
		i.Publish("encryption", i.Key, M{"use": "enc", "alg": "RSA-OAEP"})
	}
	i.Publish("first", i.Key, more)
	server.Start()
	tb.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return i
}

// spareKeys holds the keys of issuers that have stopped. A new key takes longer to generate than most tests take.
var spareKeys = make(chan *rsa.PrivateKey, 64)

// borrowKey returns a key that no other issuer has until the test ends.
func borrowKey(tb testing.TB) (key *rsa.PrivateKey) {
	select {
	case key = <-spareKeys:
	default:
		key = RSA(tb, 2048)
	}
	tb.Cleanup(func() {
		select {
		case spareKeys <- key:
		default:
		}
	})
	return key
}

// RSA returns a new key.
func RSA(tb testing.TB, bits int) *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		tb.Fatal(err)
	}
	return key
}

func (i *Issuer) serve(w http.ResponseWriter, r *http.Request) {
	p, token := providers[i.provider], r.PostFormValue("token")
	w.Header().Set("Content-Type", p.contentType)
	switch id, secret, _ := r.BasicAuth(); {
	case i.Hangs.Load():
		<-r.Context().Done()
	case i.Down.Load():
		http.Error(w, "<html>maintenance</html>", http.StatusBadGateway)
	case r.URL.Path == strings.TrimSuffix(p.path, "/")+"/.well-known/openid-configuration":
		json.NewEncoder(w).Encode(M{"issuer": i.Name, "jwks_uri": i.JWKSURL})
	case r.URL.Path == p.keys:
		keys := []any{}
		for _, key := range i.keys.Range {
			keys = append(keys, key)
		}
		i.Fetches.Add(1)
		json.NewEncoder(w).Encode(M{"keys": keys})
	case r.URL.Path == "/introspect" && id == ClientID && secret == url.QueryEscape(ClientSecret):
		i.Introspections.Add(1)
		answer, ok := i.opaque.Load(token)
		if !ok {
			answer = M{"active": false}
		}
		json.NewEncoder(w).Encode(answer)
	default:
		http.NotFound(w, r)
	}
}

// Publish adds a public key, with changes to its JWK.
func (i *Issuer) Publish(id string, key crypto.Signer, change M) {
	var jwk M
	json.Unmarshal([]byte(i.JSON(jose.JSONWebKey{Key: key.Public(), KeyID: id, Use: "sig"})), &jwk)
	i.keys.Store(id, changed(jwk, change))
}

// Withdraw removes a key or an opaque token.
func (i *Issuer) Withdraw(id string) {
	i.keys.Delete(id)
	i.opaque.Delete(id)
}

func changed(m, change M) M {
	maps.Copy(m, change)
	maps.DeleteFunc(m, func(_ string, v any) bool { return v == nil })
	return m
}

// Claims returns the claims of the user alice of the organization acme, with the scopes events:read and limits:check and the plan gold.
func (i *Issuer) Claims(change M) M {
	now, scopes := i.Now().Unix(), []string{"events:read", "limits:check"}
	claims := M{"iss": i.Name, "sub": "alice", "aud": Audience, "iat": now, "exp": now + 3600, "email": "alice@example.com"}
	return changed(changed(claims, map[string]M{
		Auth0: {
			"aud": []string{Audience, i.Name + "userinfo"}, "azp": rand.Text(), "scope": "openid profile events:read limits:check", "permissions": scopes,
			"org_id": "acme", "https://example.com/plan": "gold",
		},
		Keycloak: {
			"aud": []string{"account", Audience}, "typ": "Bearer", "jti": "onrtac:" + rand.Text(), "azp": "web", "scope": "openid events:read limits:check",
			"organization": M{"acme": M{"id": "7"}}, "realm_access": M{"roles": []string{"offline_access", "gold"}},
		},
		Entra: {"sub": rand.Text(), "oid": "alice", "tid": "acme", "nbf": now, "uti": rand.Text(), "ver": "2.0", "scp": "events:read Orders.Read", "roles": []string{"limits:check", "gold"}},
		Okta:  {"ver": 1, "jti": "AT." + rand.Text(), "cid": "0oa1", "uid": "00u1", "scp": scopes, "org": []string{"acme"}, "plan": "gold"},
	}[i.provider]), change)
}

// Token returns a JWT with changes to its claims.
func (i *Issuer) Token(change M) string { return i.Sign("RS256", i.Key, nil, i.JSON(i.Claims(change))) }

// Opaque returns a token that begins with "op_", with changes to the answer about it.
func (i *Issuer) Opaque(change M) string {
	token := "op_" + rand.Text() + "+/="
	i.opaque.Store(token, changed(i.Claims(M{"active": true}), change))
	return token
}

// Sign signs any text as claims, with changes to the header.
func (i *Issuer) Sign(algorithm string, key any, change M, claims string) string {
	header := M{"alg": algorithm, "kid": "first", "typ": "JWT"}
	if i.provider == Okta {
		delete(header, "typ")
	}
	text := encode(i.JSON(changed(header, change))) + "." + encode(claims)
	signature, err := jwt.GetSigningMethod(algorithm).Sign(text, key)
	if err != nil {
		i.tb.Fatal(err)
	}
	return text + "." + encode(string(signature))
}

// JSON encodes v.
func (i *Issuer) JSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		i.tb.Fatal(err)
	}
	return string(text)
}

func encode(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
