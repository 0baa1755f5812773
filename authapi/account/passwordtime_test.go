package account_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/password"
	"sluice/raftfsm/state"
)

// TestLogin_FailuresTakeTheSameWork: how long a failed sign-in takes says nothing of the account, whatever its hash.
func TestLogin_FailuresTakeTheSameWork(t *testing.T) {
	t.Parallel()
	worker := new(apitest.CountingWorker)
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.HashWorker = worker
		cfg.Auth.Argon2 = password.Argon2Config{MemoryKiB: 64, Iterations: 2, Parallelism: 1, Workers: 1}
	})
	const argon = "$AAAAAAAAAAAAAAAAAAAAAA$AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE"
	hashes := map[string]string{
		"no-password": "", "bcrypt-4": "$2b$04$" + strings.Repeat("x", 53), "bcrypt-10": "$2a$10$" + strings.Repeat("x", 53), "bcrypt-12": "$2y$12$" + strings.Repeat("x", 53),
		"argon-weak": "$argon2id$v=19$m=16,t=1,p=1" + argon, "argon-slow": "$argon2id$v=19$m=256,t=3,p=1" + argon,
	}
	for name, hash := range hashes {
		e.Cluster.PutUser(state.User{ID: "usr_" + name, Username: name, Email: name + "@example.com", PasswordHash: hash, CreatedAt: 1, PersonalOrg: "org_" + name})
	}
	own := e.Register()
	apitest.Eventually(t, "the slowest hashes are known", func() bool {
		worker.Take()
		e.Clock.Advance(time.Hour) // the guard's window
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "nobody", "password": apitest.GoodPassword}), 401, "invalid_credentials")
		argon, rounds := worker.Take()
		return argon == 256*3 && rounds == 1<<12
	})
	for _, name := range []string{own.Name, "nobody", "nobody@example.com", "not a name", "no-password", "bcrypt-4", "bcrypt-10", "bcrypt-12", "argon-weak", "argon-slow"} {
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": "wrong " + apitest.GoodPassword}), 401, "invalid_credentials")
		if argon, rounds := worker.Take(); argon != 256*3 || rounds != 1<<12 {
			t.Errorf("%s: argon2id over %d KiB and %d rounds of bcrypt, want %d and %d", name, argon, rounds, 256*3, 1<<12)
		}
		// Whatever has another normal form is compared twice.
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": "wrong\u00a0" + apitest.GoodPassword}), 401, "invalid_credentials")
		if argon, rounds := worker.Take(); argon != 2*256*3 || rounds != 2<<12 {
			t.Errorf("%s, two forms: argon2id over %d KiB and %d rounds of bcrypt, want %d and %d", name, argon, rounds, 2*256*3, 2<<12)
		}
	}
}

// TestLogin_AnyKeyboard: keyboards send the same password in different forms.
func TestLogin_AnyKeyboard(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const composed, apart = "F\u00fc\u00dfe \u00fcber Caf\u00e9 12", "Fu\u0308\u00dfe u\u0308ber Cafe\u0301 12"
	forms := []string{composed, apart, "F\u00fc\u00dfe\u00a0\u00fcber\u3000Caf\u00e9 \uff11\uff12", "\uff26\u00fc\u00dfe \u00fcber Caf\u00e9 12"}
	signIn := func(name, password string) int {
		e.Clock.Advance(time.Hour) // the guard's window
		return e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": password}).Status
	}
	for i, first := range forms {
		name := fmt.Sprintf("keyboard-%d", i)
		e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"username": name, "email": name + "@example.com", "password": first}), 201, "")
		for _, second := range forms {
			if got := signIn(name, second); got != 200 {
				t.Errorf("%+q, then %+q: %d", first, second, got)
			}
		}
		if got := signIn(name, composed+" "); got != 401 {
			t.Errorf("with a space behind it: %d", got)
		}
		token := e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": composed}).Object(t)["token"].(string)
		again := object{"current_password": apart, "new_password": composed}
		if got := e.Fields(e.Send("POST", "/api/v1/auth/password", token, again)); !got["new_password"] {
			t.Errorf("the same password as a new one: %v", got)
		}
		e.Want(e.Send("POST", "/api/v1/auth/password", token, object{"current_password": forms[3], "new_password": apart + "!"}), 204, "")
		if got := signIn(name, composed+"!"); got != 200 {
			t.Errorf("after a change: %d", got)
		}
	}
	// A hash that was made of the password as it was sent.
	salt := []byte("saltsaltsaltsalt")
	old := "$argon2id$v=19$m=8,t=1,p=1$" + base64.RawStdEncoding.EncodeToString(salt) + "$" + base64.RawStdEncoding.EncodeToString(argon2.IDKey([]byte(apart), salt, 1, 8, 1, 32))
	crypted, err := bcrypt.GenerateFromPassword([]byte(apart), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for i, hash := range []string{old, string(crypted)} {
		name := fmt.Sprintf("older-%d", i)
		e.Cluster.PutUser(state.User{ID: "usr_" + name, Username: name, Email: name + "@example.com", PasswordHash: hash, CreatedAt: 1, PersonalOrg: "org_" + name})
		for _, c := range []struct {
			password string
			want     int
		}{{composed, 401}, {apart, 200}, {composed, 200}, {apart, 200}} {
			if got := signIn(name, c.password); got != c.want {
				t.Errorf("%s with %+q: %d, want %d", name, c.password, got, c.want)
			}
		}
	}
}

// TestLogin_HashesOfOtherNodes: another node imports accounts, and renews their hashes.
func TestLogin_HashesOfOtherNodes(t *testing.T) {
	t.Parallel()
	worker := new(apitest.CountingWorker)
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.HashWorker = worker })
	p := e.Register()
	rounds := func() int64 {
		t.Helper()
		worker.Take()
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "nobody", "password": apitest.GoodPassword}), 401, "invalid_credentials")
		_, rounds := worker.Take()
		return rounds
	}
	if got := rounds(); got != 0 {
		t.Errorf("%d rounds of bcrypt, and no account has such a hash", got)
	}
	u, err := e.Cluster.User(p.ID)
	if err != nil {
		t.Fatal(err)
	}
	before := u.PasswordHash
	for _, c := range []struct {
		hash string
		want int64
	}{{"$2b$11$" + strings.Repeat("x", 53), 1 << 11}, {before, 0}} {
		u.PasswordHash = c.hash
		e.Cluster.PutUser(*u)
		apitest.Eventually(t, "failures take the work of "+c.hash, func() bool {
			e.Clock.Advance(time.Hour) // the guard's window
			return rounds() == c.want
		})
	}
}
