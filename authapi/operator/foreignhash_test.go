package operator_test

import (
	"crypto/sha256"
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

const foreignPassword = "an old fine password"

// foreignHashes are of foreignPassword, as other programs write them.
func foreignHashes(t *testing.T) [][2]string {
	t.Helper()
	crypted, err := bcrypt.GenerateFromPassword([]byte(foreignPassword), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	digested, err := bcrypt.GenerateFromPassword(fmt.Appendf(nil, "%x", sha256.Sum256([]byte(foreignPassword))), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	salt := []byte("saltsaltsaltsalt")
	argon := "$argon2id$v=19$m=64,t=1,p=1$" + base64.RawStdEncoding.EncodeToString(salt) + "$" +
		base64.RawStdEncoding.EncodeToString(argon2.IDKey([]byte(foreignPassword), salt, 1, 64, 1, 32))
	return [][2]string{
		{"Spring, bcrypt", "{bcrypt}" + string(crypted)},
		{"Spring, argon2", "{argon2@SpringSecurity_v5_8}" + argon},
		{"Django, argon2", "argon2" + argon},
		{"Django, bcrypt", "bcrypt$" + string(crypted)},
		{"Django, bcrypt of SHA-256", "bcrypt_sha256$" + string(digested)},
		{"LDAP, crypt", "{CRYPT}" + string(crypted)},
		{"Dovecot, bcrypt", "{BLF-CRYPT}" + string(crypted) + "\n"},
		{"LDAP, argon2", "{ARGON2}" + argon},
		{"Django, PBKDF2", "pbkdf2_sha256$1000$seasalt$M87Ba5udGC//0gp9Z4XUimbD+2ilopD4wGvz+L63b8I="},
		{"Django, SHA-1", "pbkdf2_sha1$1000$seasalt$MLR0UoZ4ZThtpAggvrzW8Tkyr7E="},
		{"Django, scrypt", "scrypt$1024$seasalt$8$1$T5EefOoLyIDjc67ny696Sd/n7I5NTx89UxDlXknmQsex34ovZssK/5fiFAWClymmzSPG/R/2mfZjSzAyfcMjUQ=="},
		{"Werkzeug, PBKDF2", "pbkdf2:sha512:1000$seasalt$726822b6f1dd9a06ffd1c7990e4949ce2648201f9ca73197fc1783753658ae8a39fe35986df5ad92823160f2b582fca14d1a58bf8c332a8dcb152de925adea6f"},
		{"Werkzeug, scrypt", "scrypt:1024:8:1$seasalt$4f911e7cea0bc880e373aee7cbaf7a49dfe7ec8e4d4f1f3d5310e55e49e642c7b1df8a2f66cb0aff97e21405829729a6cd23c6fd1ff699f6634b30327dc32351"},
		{"passlib, PBKDF2", "$pbkdf2-sha256$1000$AAECAwQFBgcICQoLDA0ODw$/O3AbyV3jLMhF05SyhzjiTxeqn9aqMOkL8NZAKVymzQ"},
		{"passlib, SHA-1", "$pbkdf2$1000$AAECAwQFBgcICQoLDA0ODw$Diq8y1a.aFPpkQxKlLs/IVPwWhE"},
		{"passlib, scrypt", "$scrypt$ln=10,r=8,p=1$AAECAwQFBgcICQoLDA0ODw$ZIeNYTyJMw2Y9F2GPJ1jC7xXrRjGDRlFBLBsI44NArs"},
		{"Keycloak", "$pbkdf2-sha512$i=1000,l=64$AAECAwQFBgcICQoLDA0ODw$t62gN2rHLbfhWmxp1eMlUvIwTMts29QejfUcL+6Zi6hhKRQnW/6rzcAeQq8UpojbuJhzY0+dq7ePCJjLEULdwQ"},
		{"more than a block", "$pbkdf2-sha256$i=1000$AAECAwQFBgcICQoLDA0ODw$/O3AbyV3jLMhF05SyhzjiTxeqn9aqMOkL8NZAKVymzR0UBfQqcEZRNGrdcyI6RaoJaHhvcqFkevXn3a9abM/Og"},
		{"scrypt with n itself", "$scrypt$ln=1024,r=8,p=1$AAECAwQFBgcICQoLDA0ODw==$ZIeNYTyJMw2Y9F2GPJ1jC7xXrRjGDRlFBLBsI44NArs="},
		{"LDAP, PBKDF2", "{PBKDF2-SHA256}1000$AAECAwQFBgcICQoLDA0ODw$/O3AbyV3jLMhF05SyhzjiTxeqn9aqMOkL8NZAKVymzQ"},
		{"LDAP, SHA-1", "{PBKDF2}1000$AAECAwQFBgcICQoLDA0ODw$Diq8y1a.aFPpkQxKlLs/IVPwWhE"},
		{"Spring, PBKDF2", "{pbkdf2}000102030405060718741670204ec33955afe8a9fc5edddd59ab297924f3927404816ad2eb75afa1"},
		{"Spring 5.8, PBKDF2", "{pbkdf2@SpringSecurity_v5_8}000102030405060708090a0b0c0d0e0ffa5d78b9b706615c79c0995940db23d469dc3f9b95c0263119556ce2551e17df"},
		{"Spring, scrypt", "{scrypt}$a0801$AAECAwQFBgcICQoLDA0ODw==$ZIeNYTyJMw2Y9F2GPJ1jC7xXrRjGDRlFBLBsI44NArs="},
		{"ASP.NET Core Identity", "AQAAAAEAAAPoAAAAEAABAgMEBQYHCAkKCwwNDg/87cBvJXeMsyEXTlLKHOOJPF6qf1qow6Qvw1kApXKbNA=="},
		{"argon2, other order and padding", strings.Replace(strings.Replace(argon, "m=64,t=1", "t=1,m=64", 1), "$"+base64.RawStdEncoding.EncodeToString(salt), "$"+base64.StdEncoding.EncodeToString(salt), 1) + "="},
	}
}

// TestImport_Firebase has the example of Firebase's own documentation.
func TestImport_Firebase(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const hash = "$firescrypt$ln=14,r=8,p=1$42xEC+ixf3L2lw==$lSrfV15cpx95/sZS2W9c9Kp6i/LVgQNDNC/qzrCnh1SAyZvqmZqAjTdn3aoItz+VHjoZilo78198JAdRuid5lQ==" +
		"$Bw==$jxspr8Ki0RYycVU8zykbdLGjFQ3McFUH0uiiTvC8pVMXAn210wjLNmdZJzxUECKbm0QsEmYUSDzZvpjeJ9WmXA=="
	if report := e.Import(object{"type": "user", "email": "ada@example.com", "password_hash": hash}); report.Users != 1 {
		t.Fatalf("%+v", report)
	}
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"email": "ada@example.com", "password": "user1passwore"}), 401, "invalid_credentials")
	e.Import(object{"type": "user", "email": "bob@example.com", "password_hash": strings.NewReplacer("+", "-", "/", "_").Replace(hash)})
	for _, email := range []string{"ada@example.com", "bob@example.com"} {
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"email": email, "password": "user1password"}), 200, "")
	}
}

func TestImport_NamesTheKindOfAWrongHash(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for hash, want := range map[string]string{
		"!Zq3rT8": "Django", "{pbkdf2}" + strings.Repeat("ab", 48): "SpringSecurity_v5_8", base64.StdEncoding.EncodeToString(make([]byte, 49)): "Identity 2",
	} {
		if r := e.Import(object{"type": "user", "email": "ada@example.com", "password_hash": hash}); r.Failed != 1 || !strings.Contains(r.Errors[0].Detail, want) {
			t.Errorf("%s: got %+v, want %q", hash, r, want)
		}
	}
	const converted = "$pbkdf2-sha256$i=%d$AAECAwQFBgcICQoLDA0ODw$/O3AbyV3jLMhF05SyhzjiTxeqn9aqMOkL8NZAKVymzQ"
	for iterations, doubted := range map[int]bool{5: true, 1000: false} {
		e.Import(userLine(fmt.Sprint("user", iterations), fmt.Sprint(iterations, "@example.com"), "password_hash", fmt.Sprintf(converted, iterations)))
		if u, _ := e.Cluster.UserByName(fmt.Sprint("user", iterations)); (password.Implausible(u.PasswordHash) != "") != doubted {
			t.Errorf("%d iterations: want a warning: %v", iterations, doubted)
		}
	}
}

// TestImport_ForeignHashes: people sign in with the passwords that they have, whichever program keeps the hashes.
func TestImport_ForeignHashes(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	line := func(name, hash string) object {
		return object{"type": "user", "username": name, "email": name + "@example.com", "password_hash": hash}
	}
	hashes := foreignHashes(t)
	var lines []any
	for i, h := range hashes {
		lines = append(lines, line(fmt.Sprintf("user-%d", i), h[1]))
	}
	if report := e.Import(lines...); report.Users != len(lines) {
		t.Fatalf("%+v", report)
	}
	for i, h := range hashes {
		name := fmt.Sprintf("user-%d", i)
		for _, when := range []string{"first", "again"} {
			if a := e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": foreignPassword}); a.Status != 200 {
				t.Errorf("%s, %s: %d %s", h[0], when, a.Status, a.Body)
			}
		}
		if u, err := e.Cluster.UserByName(name); err != nil || !strings.HasPrefix(u.PasswordHash, "$argon2id$") {
			t.Errorf("%s: the hash is %s, %v", h[0], u.PasswordHash, err)
		}
	}
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "user-0", "password": "a wrong fine password"}), 401, "invalid_credentials")
	for _, hash := range []string{
		"{SSHA}c2FsdA==", "{noop}password", "$1$md5", "$6$salt$" + strings.Repeat("x", 86), "{bcrypt}", "{bcrypt", "bcrypt$", "pbkdf2_md5$1000$salt$M87Ba5udGC//0gp9Z4XUimbD+2ilopD4wGvz+L63b8I=",
		"pbkdf2_sha256$0$salt$M87Ba5udGC//0gp9Z4XUimbD+2ilopD4wGvz+L63b8I=", "pbkdf2_sha256$4000001$salt$M87Ba5udGC//0gp9Z4XUimbD+2ilopD4wGvz+L63b8I=",
		"pbkdf2_sha256$1000$salt$c2hvcnQ=", "$scrypt$ln=19,r=8,p=1$AAECAwQFBgcICQoLDA0ODw$ZIeNYTyJMw2Y9F2GPJ1jC7xXrRjGDRlFBLBsI44NArs", "AQAAAA==", "{bcrypt}$2b$15$" + strings.Repeat("x", 53),
	} {
		if report := e.Import(line("refused", hash)); report.Failed != 1 || !strings.HasPrefix(report.Errors[0].Detail, "password_hash: ") {
			t.Errorf("%s: %+v", hash, report)
		}
	}
}

// keyWorker is an apitest.CountingWorker of other programs' hashes too.
type keyWorker struct {
	apitest.CountingWorker
	iterations [65]int64 // of PBKDF2, by the size of the digest
	blocks     int64     // of scrypt
}

func (w *keyWorker) PBKDF2(_, _ []byte, iterations uint32, digest uint8) ([]byte, error) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.iterations[digest] += int64(iterations)
	return make([]byte, digest), nil
}

func (w *keyWorker) Scrypt(_, _ []byte, n, r uint32, p, length uint8) ([]byte, error) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.blocks += int64(n) * int64(r) * int64(p)
	return make([]byte, length), nil
}

// all gives the work since the last call. What is left of scrypt's is done but for a sixteenth.
func (w *keyWorker) all() string {
	argon, rounds := w.Take()
	w.Mu.Lock()
	defer w.Mu.Unlock()
	text := fmt.Sprintf("argon2id %d, bcrypt %d, PBKDF2 %d %d %d, scrypt %d", argon, rounds, w.iterations[20], w.iterations[32], w.iterations[64], (w.blocks+1<<14)>>15)
	w.iterations, w.blocks = [65]int64{}, 0
	return text
}

// TestLogin_ForeignHashesTakeTheSameWork: nobody can tell by the time of a failure which program an account comes from.
func TestLogin_ForeignHashesTakeTheSameWork(t *testing.T) {
	t.Parallel()
	worker := new(keyWorker)
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.HashWorker = worker })
	const salt, key = "AAECAwQFBgcICQoLDA0ODw", "ZIeNYTyJMw2Y9F2GPJ1jC7xXrRjGDRlFBLBsI44NArs"
	hashes := map[string]string{
		"none": "", "bcrypt": "$2b$08$" + strings.Repeat("x", 53), "digest": "bcrypt_sha256$$2b$06$" + strings.Repeat("x", 53),
		"fast": "$pbkdf2-sha256$i=1000$" + salt + "$" + key, "slow": "$pbkdf2-sha256$i=600000$" + salt + "$" + key, "long": "$pbkdf2-sha512$i=210000$" + salt + "$" + key,
		"small": "$scrypt$ln=10,r=8,p=1$" + salt + "$" + key, "large": "$scrypt$ln=15,r=8,p=1$" + salt + "$" + key, "wide": "$scrypt$ln=12,r=16,p=2$" + salt + "$" + key,
	}
	for name, hash := range hashes {
		e.Cluster.PutUser(state.User{ID: "usr_" + name, Username: name, Email: name + "@example.com", PasswordHash: hash, CreatedAt: 1, PersonalOrg: "org_" + name})
	}
	const want = "argon2id 8, bcrypt 256, PBKDF2 0 600000 210000, scrypt 8"
	fail := func(name string) string {
		worker.all()
		e.Clock.Advance(time.Hour) // the guard's window
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": apitest.GoodPassword}), 401, "invalid_credentials")
		return worker.all()
	}
	apitest.Eventually(t, "the slowest hashes are known", func() bool { return fail("nobody") == want })
	for name := range hashes {
		if got := fail(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}
