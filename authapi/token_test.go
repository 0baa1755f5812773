package authapi_test

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"encoding/base64"
	"encoding/json"
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func b64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func TestVerify_KeysOverTime(t *testing.T) {
	t.Parallel()
	for _, alg := range []string{"HS256", "EdDSA", "ES256"} {
		t.Run(alg, func(t *testing.T) {
			t.Parallel()
			e := newAccounts(t, func(cfg *authapi.Config) {
				cfg.Auth.SigningAlgorithm, cfg.Auth.SigningRotation = alg, 24*time.Hour
				cfg.Auth.RefreshTTL = 40 * 24 * time.Hour
			})
			p := e.register()
			kidOf := func(token string) string {
				head, _, _ := strings.Cut(token, ".")
				b, _ := base64.RawURLEncoding.DecodeString(head)
				var h struct{ Alg, Kid, Typ string }
				if err := json.Unmarshal(b, &h); err != nil || h.Alg != alg || h.Typ != "at+jwt" || len(h.Kid) != 16 {
					t.Fatalf("header %s", b)
				}
				return h.Kid
			}
			maintain := func() {
				t.Helper()
				if err := e.srv.Maintain(t.Context()); err != nil {
					t.Fatalf("Maintain: %v", err)
				}
			}
			first := kidOf(p.token)
			maintain()
			if keys, _ := e.cluster.SigningKeys(); len(keys) != 1 {
				t.Fatalf("%d keys before any is due", len(keys))
			}
			e.clock.Advance(24*time.Hour + time.Second)
			maintain()
			maintain()
			keys, _ := e.cluster.SigningKeys()
			if len(keys) != 2 {
				t.Fatalf("%d keys after a rotation", len(keys))
			}
			// Published, and not signing yet.
			old := e.login(p)["token"].(string)
			if kidOf(old) != first {
				t.Error("a new key signs at once")
			}
			e.clock.Advance(operator.KeyLead)
			fresh := e.login(p)["token"].(string)
			if kidOf(fresh) == first {
				t.Error("the new key does not sign when its time has come")
			}
			for _, token := range []string{old, fresh} {
				e.want(e.send("GET", "/api/v1/auth/me", token, nil), 200, "")
			}
			// The old key verifies to the end of its last token, and no longer.
			e.clock.Advance(time.Hour - time.Minute)
			e.want(e.send("GET", "/api/v1/auth/me", fresh, nil), 200, "")
			e.clock.Advance(2 * time.Minute)
			if _, err := e.srv.VerifyToken([]byte(old), e.clock.Now()); !errors.Is(err, credential.ErrTokenExpired) && !errors.Is(err, credential.ErrTokenInvalid) {
				t.Errorf("token of the old key: %v", err)
			}
			set := e.do("GET", "/.well-known/jwks.json", "")
			e.want(set, 200, "")
			wantHeaders(t, set)
			checkJWKS(t, set, alg, fresh)
		})
	}
}

// checkJWKS verifies a token with what the document says.
func checkJWKS(t *testing.T, a answer, alg, token string) {
	t.Helper()
	var set struct{ Keys []map[string]string }
	if err := json.Unmarshal([]byte(a.body), &set); err != nil {
		t.Fatal(err)
	}
	if alg == "HS256" {
		if strings.Contains(a.body, "HS256") || strings.Contains(a.body, `"k":`) {
			t.Errorf("a symmetric key is published: %s", a.body)
		}
		return
	}
	part := func(s string) []byte {
		b, err := base64.RawURLEncoding.DecodeString(s)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	parsed, _, err := jwt.NewParser().ParseUnverified(token, jwt.MapClaims{})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range set.Keys {
		if k["kid"] != parsed.Header["kid"] {
			continue
		}
		var key any
		switch k["kty"] {
		case "OKP":
			key = ed25519.PublicKey(part(k["x"]))
		case "EC":
			key = &ecdsa.PublicKey{Curve: elliptic.P256(), X: new(big.Int).SetBytes(part(k["x"])), Y: new(big.Int).SetBytes(part(k["y"]))}
		}
		if k["alg"] != alg || k["use"] != "sig" || k["d"] != "" || k["k"] != "" {
			t.Errorf("key %v", k)
		}
		text := token[:strings.LastIndexByte(token, '.')]
		if err := parsed.Method.Verify(text, part(token[len(text)+1:]), key); err != nil {
			t.Errorf("the published key does not verify: %v", err)
		}
		return
	}
	t.Errorf("the signing key is not in %s", a.body)
}

func TestMetadata(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(cfg *authapi.Config) { cfg.PublicURL = "https://api.example.com" })
	a := e.do("GET", "/.well-known/oauth-authorization-server", "")
	e.want(a, 200, "")
	if m := a.object(t); m["issuer"] != "https://api.example.com" || m["jwks_uri"] != "https://api.example.com/.well-known/jwks.json" {
		t.Errorf("metadata = %s", a.body)
	}
	p := e.register()
	claims := jwt.MapClaims{}
	if _, _, err := jwt.NewParser().ParseUnverified(p.token, claims); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"exp", "iat", "sub", "iss", "aud", "sid", "jti"} {
		if claims[name] == nil {
			t.Errorf("the token has no %s: %v", name, claims)
		}
	}
	if claims["iss"] != "https://api.example.com" || claims["sub"] != p.id {
		t.Errorf("claims = %v", claims)
	}
}

func TestMaintain(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(cfg *authapi.Config) { cfg.Auth.AuditRetention = 90 * 24 * time.Hour })
	secrets, err := e.cluster.ClusterSecrets()
	if err != nil || secrets == nil || len(secrets.BucketKey) != 16 || secrets.ClusterID == "" {
		t.Fatalf("secrets = %+v, %v", secrets, err)
	}
	if err := e.srv.CheckSecrets(); err != nil {
		t.Errorf("CheckSecrets: %v", err)
	}
	before := e.cluster.Index()
	for range 10 {
		if err := e.srv.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := e.cluster.Index(); got != before {
		t.Errorf("maintenance with nothing due made %d log entries", got-before)
	}
	e.clock.Advance(time.Minute)
	if err := e.srv.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	prunes := e.cluster.Prunes()
	now := e.clock.Now()
	want := state.Prune{
		IdempotencyBefore: now.Add(-24 * time.Hour).UnixMilli(), SessionsBefore: now.Add(-48 * time.Hour).UnixMilli(),
		AuditBefore: now.Add(-90 * 24 * time.Hour).UnixMilli(), RequestsBefore: now.Add(-time.Hour).UnixMilli(), Max: 1000,
	}
	if len(prunes) != 2 || prunes[1] != want {
		t.Errorf("prunes = %+v, want the second %+v", prunes, want)
	}

	// By command. One that does not sign yet is replaced.
	if _, err := e.srv.RotateSigningKey(t.Context(), authapi.Operator{}); err != nil {
		t.Fatalf("RotateSigningKey: %v", err)
	}
	if _, err := e.srv.RotateSigningKey(t.Context(), authapi.Operator{}); err != nil {
		t.Errorf("a second rotation at once: %v", err)
	}
	if keys, _ := e.cluster.SigningKeys(); len(keys) != 2 {
		t.Errorf("%d keys, want the one that signs and the one that will", len(keys))
	}
	// Not while four keys verify.
	for range 2 {
		e.clock.Advance(2 * operator.KeyLead)
		if _, err := e.srv.RotateSigningKey(t.Context(), authapi.Operator{}); err != nil {
			t.Fatalf("RotateSigningKey: %v", err)
		}
	}
	e.clock.Advance(2 * operator.KeyLead)
	if _, err := e.srv.RotateSigningKey(t.Context(), authapi.Operator{}); problemCode(err) != "conflict" {
		t.Errorf("a fifth key: %v", err)
	}
}

// Before the first leader has made the secrets, a node cannot decide, and says so.
func TestBeforeTheClusterHasSecrets(t *testing.T) {
	t.Parallel()
	e := newEdge(t, func(cfg *authapi.Config) { cfg.Auth.Argon2 = cheapArgon2; cfg.Limit.Anonymous = rule(1e6) })
	reg := object{"username": "early", "email": "early@example.com", "password": goodPassword}
	e.want(e.send("POST", "/api/v1/auth/register", "", reg), 503, "cluster_unavailable")
	e.want(e.doRefresh("rt_x"), 503, "cluster_unavailable")
	e.want(e.do("GET", "/.well-known/jwks.json", ""), 200, "")
	if err := e.srv.CheckSecrets(); err != nil {
		t.Errorf("CheckSecrets: %v", err)
	}
}

func TestCheckSecrets_AnotherKey(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	cfg, _, _, _ := edgeConfig(nil)
	cfg.State, cfg.Cluster = e.cluster, e.cluster
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Shutdown(t.Context())
	if err := srv.CheckSecrets(); !errors.Is(err, authapi.ErrSecretsKey) {
		t.Errorf("CheckSecrets = %v, want ErrSecretsKey", err)
	}
}
