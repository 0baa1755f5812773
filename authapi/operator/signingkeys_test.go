package operator_test

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func TestVerify_KeysOverTime(t *testing.T) {
	t.Parallel()
	for _, alg := range []string{"HS256", "EdDSA", "ES256"} {
		t.Run(alg, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
				cfg.Auth.SigningAlgorithm, cfg.Auth.SigningRotation = alg, 24*time.Hour
				cfg.Auth.RefreshTTL = 40 * 24 * time.Hour
			})
			p := e.Register()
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
				if err := e.Server.Operator.Maintain(t.Context()); err != nil {
					t.Fatalf("Maintain: %v", err)
				}
			}
			first := kidOf(p.Token)
			maintain()
			if keys, _ := e.Cluster.SigningKeys(); len(keys) != 1 {
				t.Fatalf("%d keys before any is due", len(keys))
			}
			e.Clock.Advance(24*time.Hour + time.Second)
			maintain()
			maintain()
			keys, _ := e.Cluster.SigningKeys()
			if len(keys) != 2 {
				t.Fatalf("%d keys after a rotation", len(keys))
			}
			// Published, and not signing yet.
			old := e.Login(p)["token"].(string)
			if kidOf(old) != first {
				t.Error("a new key signs at once")
			}
			e.Clock.Advance(operator.KeyLead)
			fresh := e.Login(p)["token"].(string)
			if kidOf(fresh) == first {
				t.Error("the new key does not sign when its time has come")
			}
			for _, token := range []string{old, fresh} {
				e.Want(e.Send("GET", "/api/v1/auth/me", token, nil), 200, "")
			}
			// The old key verifies to the end of its last token, and no longer.
			e.Clock.Advance(time.Hour - time.Minute)
			e.Want(e.Send("GET", "/api/v1/auth/me", fresh, nil), 200, "")
			e.Clock.Advance(2 * time.Minute)
			if _, err := e.Claims(old); !errors.Is(err, credential.ErrTokenExpired) && !errors.Is(err, credential.ErrTokenInvalid) {
				t.Errorf("token of the old key: %v", err)
			}
			set := e.Do("GET", "/.well-known/jwks.json", "")
			e.Want(set, 200, "")
			apitest.WantHeaders(t, set)
			apitest.CheckJWKS(t, set, alg, fresh)
		})
	}
}

func TestMetadata(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.PublicURL = "https://api.example.com" })
	a := e.Do("GET", "/.well-known/oauth-authorization-server", "")
	e.Want(a, 200, "")
	if m := a.Object(t); m["issuer"] != "https://api.example.com" || m["jwks_uri"] != "https://api.example.com/.well-known/jwks.json" {
		t.Errorf("metadata = %s", a.Body)
	}
	p := e.Register()
	claims := jwt.MapClaims{}
	if _, _, err := jwt.NewParser().ParseUnverified(p.Token, claims); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"exp", "iat", "sub", "iss", "aud", "sid", "jti"} {
		if claims[name] == nil {
			t.Errorf("the token has no %s: %v", name, claims)
		}
	}
	if claims["iss"] != "https://api.example.com" || claims["sub"] != p.ID {
		t.Errorf("claims = %v", claims)
	}
}

func TestMaintain(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.AuditRetention = 90 * 24 * time.Hour })
	secrets, err := e.Cluster.ClusterSecrets()
	if err != nil || secrets == nil || len(secrets.BucketKey) != 16 || secrets.ClusterID == "" {
		t.Fatalf("secrets = %+v, %v", secrets, err)
	}
	if err := e.Server.Operator.CheckSecrets(); err != nil {
		t.Errorf("CheckSecrets: %v", err)
	}
	before := e.Cluster.Index()
	for range 10 {
		if err := e.Server.Operator.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := e.Cluster.Index(); got != before {
		t.Errorf("maintenance with nothing due made %d log entries", got-before)
	}
	e.Clock.Advance(time.Minute)
	if err := e.Server.Operator.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	prunes := e.Cluster.Prunes()
	now := e.Clock.Now()
	want := state.Prune{
		IdempotencyBefore: now.Add(-24 * time.Hour).UnixMilli(), SessionsBefore: now.Add(-48 * time.Hour).UnixMilli(),
		AuditBefore: now.Add(-90 * 24 * time.Hour).UnixMilli(), RequestsBefore: now.Add(-time.Hour).UnixMilli(), Max: 1000,
	}
	if len(prunes) != 2 || prunes[1] != want {
		t.Errorf("prunes = %+v, want the second %+v", prunes, want)
	}

	// By command. One that does not sign yet is replaced.
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
		t.Fatalf("RotateSigningKey: %v", err)
	}
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
		t.Errorf("a second rotation at once: %v", err)
	}
	if keys, _ := e.Cluster.SigningKeys(); len(keys) != 2 {
		t.Errorf("%d keys, want the one that signs and the one that will", len(keys))
	}
	// Not while four keys verify.
	for range 2 {
		e.Clock.Advance(2 * operator.KeyLead)
		if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); err != nil {
			t.Fatalf("RotateSigningKey: %v", err)
		}
	}
	e.Clock.Advance(2 * operator.KeyLead)
	if _, err := e.Server.Operator.RotateSigningKey(t.Context(), operator.Operator{}); problemCode(err) != "conflict" {
		t.Errorf("a fifth key: %v", err)
	}
}

// Before the first leader has made the secrets, a node cannot decide, and says so.
func TestBeforeTheClusterHasSecrets(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(cfg *authapi.Config) {
		cfg.Auth.Argon2 = apitest.CheapArgon2
		cfg.Limit.Anonymous = apitest.Rule(1e6)
	})
	reg := object{"username": "early", "email": "early@example.com", "password": apitest.GoodPassword}
	e.Want(e.Send("POST", "/api/v1/auth/register", "", reg), 503, "cluster_unavailable")
	e.Want(e.Refresh("rt_x"), 503, "cluster_unavailable")
	e.Want(e.Do("GET", "/.well-known/jwks.json", ""), 200, "")
	if err := e.Server.Operator.CheckSecrets(); err != nil {
		t.Errorf("CheckSecrets: %v", err)
	}
}

func TestCheckSecrets_AnotherKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	cfg, _, _, _ := apitest.NewConfig(nil)
	cfg.State, cfg.Cluster = e.Cluster, e.Cluster
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Shutdown(t.Context())
	if err := srv.Operator.CheckSecrets(); !errors.Is(err, state.ErrSecretsKey) {
		t.Errorf("CheckSecrets = %v, want ErrSecretsKey", err)
	}
}
