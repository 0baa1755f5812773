package apitest

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"golang.org/x/crypto/bcrypt"

	"sluice/authapi"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/credential"
	"sluice/authapi/password"
	"sluice/raftfsm/state"
)

// GoodPassword is the password of every user that [API.Register] creates.
const GoodPassword = "secure-password-123"

// CheapArgon2 is the lowest cost of a password hash.
var CheapArgon2 = password.Argon2Config{MemoryKiB: 8, Iterations: 1, Parallelism: 1, Workers: 2}

// StartAccounts is [Start] with a cluster that has its secrets, cheap password hashes and generous limits.
func StartAccounts(t *testing.T, change func(*authapi.Config)) *API {
	t.Helper()
	e := Start(t, func(cfg *authapi.Config) {
		cfg.Auth.Argon2 = CheapArgon2
		cfg.Auth.RefreshReuseGrace = 10 * time.Second
		cfg.Limit.Anonymous, cfg.Limit.SignIn, cfg.Limit.User, cfg.Limit.APIKey = Rule(1e6), Rule(1e6), Rule(1e6), Rule(1e6)
		TrustLoopback(cfg)
		if change != nil {
			change(cfg)
		}
	})
	if err := e.Server.Operator.Maintain(t.Context()); err != nil {
		t.Fatalf("Maintain: %v", err)
	}
	return e
}

// Person is a registered user with a personal organization and a session.
type Person struct {
	ID, Name, Email, Org, Token, Refresh, Session string
}

var people atomic.Int64

// Register registers a user with a new name.
func (e *API) Register() Person {
	e.T.Helper()
	name := fmt.Sprintf("person-%d", people.Add(1))
	a := e.Send("POST", "/api/v1/auth/register", "", Object{"username": name, "email": name + "@example.com", "password": GoodPassword})
	e.Want(a, 201, "")
	o := a.Object(e.T)
	p := Person{
		ID: o["user"].(Object)["id"].(string), Name: name, Email: name + "@example.com", Org: o["organization"].(Object)["id"].(string),
		Token: o["token"].(string), Refresh: o["refresh_token"].(string),
	}
	cl, err := e.Claims(p.Token)
	if err != nil {
		e.T.Fatalf("verify the token of a registration: %v", err)
	}
	p.Session = cl.SessionID
	return p
}

// Login signs a user in and returns the answer.
func (e *API) Login(p Person) Object {
	e.T.Helper()
	a := e.Send("POST", "/api/v1/auth/login", "", Object{"username": p.Name, "password": GoodPassword})
	e.Want(a, 200, "")
	return a.Object(e.T)
}

// LoginFor tries to sign a user in for an organization.
func (e *API) LoginFor(p Person, org string) Answer {
	e.T.Helper()
	return e.Send("POST", "/api/v1/auth/login", "", Object{"username": p.Name, "password": GoodPassword, "organization_id": org})
}

// Refresh tries to exchange a refresh token.
func (e *API) Refresh(token string) Answer {
	e.T.Helper()
	return e.Send("POST", "/api/v1/auth/refresh", "", Object{"refresh_token": token})
}

// SpeaksFor checks the organization of the token in a sign-in's answer. It returns the answer's tokens.
func (e *API) SpeaksFor(a Answer, org string) (token, refresh string) {
	e.T.Helper()
	e.Want(a, 200, "")
	pair := a.Object(e.T)
	if got := e.Send("GET", CredentialCheck, pair["token"].(string), nil).Header.Get("X-Auth-Organization"); got != org {
		e.T.Errorf("the token speaks for %q, want %s", got, org)
	}
	return pair["token"].(string), pair["refresh_token"].(string)
}

// WantUser checks that a token belongs to the user with this name, and returns the user's id.
func (e *API) WantUser(token, username string) (userID string) {
	e.T.Helper()
	a := e.Send("GET", "/api/v1/auth/me", token, nil)
	e.Want(a, 200, "")
	user := a.Object(e.T)["user"].(Object)
	if user["username"] != username {
		e.T.Fatalf("the token is of %v, want %s", user["username"], username)
	}
	return user["id"].(string)
}

// SignedIn puts a user with a session into the cluster, and returns an access token.
func SignedIn(tb testing.TB, srv *authapi.Server, cluster *authtest.Cluster) string {
	tb.Helper()
	if err := srv.Operator.Maintain(context.Background()); err != nil {
		tb.Fatalf("Maintain: %v", err)
	}
	cluster.PutUser(state.User{ID: "usr_1", Username: "ann", PersonalOrg: "org_ann", CreatedAt: 1})
	cluster.PutOrganization(state.Organization{ID: "org_ann", Personal: true, CreatedAt: 1})
	cluster.PutMembership(state.Membership{OrganizationID: "org_ann", UserID: "usr_1", Role: state.RoleOwner})
	cluster.PutSession(state.Session{ID: "ses_1", UserID: "usr_1", CreatedAt: 1, ExpiresAt: Epoch.AddDate(50, 0, 0).UnixMilli()})
	token, _, err := srv.Credentials.Tokens().IssueFor(credential.Holder{UserID: "usr_1", SessionID: "ses_1", OrganizationID: "org_ann", Deadline: credential.Never}, cluster.Clock.Now())
	if err != nil {
		tb.Fatalf("issue token: %v", err)
	}
	return token
}

// Claims verifies an access token at the server's time and returns its claims.
func (e *API) Claims(token string) (credential.Claims, error) {
	return e.Server.Credentials.Tokens().Verify([]byte(token), e.now())
}

// Introspect asks about a token (RFC 7662) and requires a 200.
func (e *API) Introspect(credential, token string) Answer {
	e.T.Helper()
	a := e.Form("/oauth2/introspect", credential, "token="+url.QueryEscape(token))
	e.Want(a, 200, "")
	if a.Header.Get("Cache-Control") != "no-store" || a.Header.Get("Content-Type") != "application/json" {
		e.T.Errorf("headers of an introspection: %v", a.Header)
	}
	return a
}

// Revoke tries to revoke a token (RFC 7009).
func (e *API) Revoke(credential, token string) Answer {
	e.T.Helper()
	return e.Form("/oauth2/revoke", credential, "token="+url.QueryEscape(token))
}

// CheckJWKS checks that the key set in a verifies the token, and that it publishes no secret.
func CheckJWKS(t *testing.T, a Answer, alg, token string) {
	t.Helper()
	var set struct{ Keys []map[string]string }
	if err := json.Unmarshal([]byte(a.Body), &set); err != nil {
		t.Fatal(err)
	}
	if alg == "HS256" {
		if strings.Contains(a.Body, "HS256") || strings.Contains(a.Body, `"k":`) {
			t.Errorf("a symmetric key is published: %s", a.Body)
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
			var err error
			if key, err = ecdsa.ParseUncompressedPublicKey(elliptic.P256(), slices.Concat([]byte{4}, part(k["x"]), part(k["y"]))); err != nil {
				t.Fatal(err)
			}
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
	t.Errorf("the signing key is not in %s", a.Body)
}

// CountingWorker is a HashWorker that adds up the work of hashes instead of doing it. It finds every password wrong.
type CountingWorker struct {
	Mu            sync.Mutex
	calls         uint64
	argon, rounds int64
}

// PBKDF2 leaves the work to the server.
func (*CountingWorker) PBKDF2(_, _ []byte, _ uint32, _ uint8) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// Scrypt leaves the work to the server.
func (*CountingWorker) Scrypt(_, _ []byte, _, _ uint32, _, _ uint8) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// Argon2id counts the work, and returns a different hash each time.
func (w *CountingWorker) Argon2id(_, _ []byte, iterations, memoryKiB uint32, _, length uint8) ([]byte, error) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.argon += int64(iterations) * int64(memoryKiB)
	w.calls++
	hash := make([]byte, length)
	binary.BigEndian.PutUint64(hash, w.calls)
	return hash, nil
}

// Bcrypt counts the work, and reports a mismatch.
func (w *CountingWorker) Bcrypt(hash, _ []byte) (bool, error) {
	cost, err := bcrypt.Cost(hash)
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.rounds += 1 << cost
	return false, err
}

// Take returns the work since the last call: KiB times passes for argon2id, and rounds for bcrypt.
func (w *CountingWorker) Take() (argon, rounds int64) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	argon, rounds = w.argon, w.rounds
	w.argon, w.rounds = 0, 0
	return argon, rounds
}
