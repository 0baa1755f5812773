package account_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// heldWorker is a HashWorker that leaves all hashing to the server, but lets holdHashSlots keep workers busy.
type heldWorker chan chan struct{}

const heldPassword = "held"

func (w heldWorker) Argon2id(secret, _ []byte, _, _ uint32, _, _ uint8) ([]byte, error) {
	if string(secret) == heldPassword {
		released := <-w
		<-released
	}
	return nil, errors.ErrUnsupported
}

func (heldWorker) Bcrypt(_, _ []byte) (bool, error) { return false, errors.ErrUnsupported }

func (heldWorker) PBKDF2(_, _ []byte, _ uint32, _ uint8) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (heldWorker) Scrypt(_, _ []byte, _, _ uint32, _, _ uint8) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// holdHashSlots keeps all workers busy until release is called. w is the server's HashWorker.
func holdHashSlots(srv *authapi.Server, w heldWorker) (release func()) {
	released := make(chan struct{})
	for range srv.Passwords.Count().Workers {
		go srv.Passwords.Hash(context.Background(), heldPassword)
		w <- released
	}
	return func() { close(released) }
}

func TestAccounts_ReferenceFlow(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	a := e.Send("POST", "/api/v1/auth/register", "", object{"username": "TestUser", "email": "Test@Example.com", "password": apitest.GoodPassword})
	e.Want(a, 201, "")
	apitest.WantHeaders(t, a)
	o := a.Object(t)
	user, org := o["user"].(object), o["organization"].(object)
	if user["username"] != "testuser" || user["email"] != "test@example.com" || org["personal"] != true || org["role"] != "owner" || o["token_type"] != "Bearer" {
		t.Errorf("register answered %s", a.Body)
	}
	for _, name := range []string{"expires_at", "refresh_expires_at"} {
		if at, err := time.Parse("2006-01-02T15:04:05Z", o[name].(string)); err != nil || !at.After(apitest.Epoch) {
			t.Errorf("%s = %v", name, o[name])
		}
	}
	e.Want(e.Send("POST", "/api/v1/auth/logout", o["token"].(string), nil), 204, "")

	login := e.Send("POST", "/api/v1/auth/login", "", object{"username": "TESTUSER", "password": apitest.GoodPassword})
	e.Want(login, 200, "")
	token := login.Object(t)["token"].(string)
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "test@EXAMPLE.com", "password": apitest.GoodPassword}), 200, "")

	me := e.Send("GET", "/api/v1/auth/me", token, nil)
	e.Want(me, 200, "")
	if m := me.Object(t); m["user"].(object)["id"] != user["id"] || m["auth"].(object)["method"] != "jwt" || m["auth"].(object)["organization_id"] != org["id"] ||
		m["auth"].(object)["key_id"] != nil || m["auth"].(object)["expires_at"] == nil {
		t.Errorf("me answered %s", me.Body)
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", ""), 401, "authentication_required")

	list := e.Send("GET", "/api/v1/organizations", token, nil)
	e.Want(list, 200, "")
	if d := list.Object(t)["data"].([]any); len(d) != 1 || d[0].(object)["id"] != org["id"] || list.Object(t)["next_cursor"] != nil {
		t.Errorf("organizations: %s", list.Body)
	}

	orgID := org["id"].(string)
	a = e.Send("POST", "/api/v1/api-keys", token, object{"name": "Production", "organization_id": orgID, "scopes": []string{"triggers:read", "triggers:write"}})
	e.Want(a, 201, "")
	key := a.Object(t)
	secret := key["key"].(string)
	gotKey := object{
		"environment": key["environment"], "expires_at": key["expires_at"],
		"last_used_at": key["last_used_at"], "organization_id": key["organization_id"],
	}
	wantKey := object{"environment": "live", "expires_at": nil, "last_used_at": nil, "organization_id": orgID}
	if diff := cmp.Diff(wantKey, gotKey); diff != "" {
		t.Errorf("created key (-want +got):\n%s", diff)
	}
	if !strings.HasPrefix(secret, "sk_live_") {
		t.Errorf("created key: key is %v, want the prefix sk_live_", secret)
	}
	if !strings.HasPrefix(secret, key["prefix"].(string)) {
		t.Errorf("created key: key is %v, want the prefix %v", secret, key["prefix"])
	}
	byKey := e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", secret)
	e.Want(byKey, 200, "")
	if m := byKey.Object(t); m["user"] != nil || m["auth"].(object)["key_id"] != key["id"] || m["auth"].(object)["method"] != "api_key" {
		t.Errorf("me with a key answered %s", byKey.Body)
	}
	keyPath := "/api/v1/api-keys/" + key["id"].(string)
	a = e.Send("GET", keyPath, token, nil)
	e.Want(a, 200, "")
	if strings.Contains(a.Body, secret) || a.Object(t)["key"] != nil {
		t.Errorf("reading a key shows its secret: %s", a.Body)
	}

	a = e.Send("POST", keyPath+"/rotate", token, nil)
	e.Want(a, 200, "")
	rotated := a.Object(t)
	if rotated["id"] != key["id"] || rotated["key"] == secret || rotated["name"] != "Production" || rotated["rotated_at"] == nil || rotated["previous_key_valid_until"] != nil {
		t.Errorf("rotated %s", a.Body)
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", secret), 401, "invalid_credential")
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", rotated["key"].(string)), 200, "")

	a = e.Send("POST", keyPath+"/rotate", token, object{"grace_period_seconds": 60})
	e.Want(a, 200, "")
	if a.Object(t)["previous_key_valid_until"] != "2026-03-04T05:07:07Z" {
		t.Errorf("rotated with grace: %s", a.Body)
	}
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", rotated["key"].(string)), 200, "")
	e.Clock.Advance(61 * time.Second)
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", rotated["key"].(string)), 401, "invalid_credential")
	last := a.Object(t)["key"].(string)

	e.Want(e.Send("DELETE", keyPath, token, nil), 204, "")
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-API-Key", last), 401, "invalid_credential")
	e.Want(e.Send("DELETE", keyPath, token, nil), 404, "not_found")

	// Failures are written in the background, so they may or may not be there yet.
	got := slices.DeleteFunc(apitest.EventNames(e.Events(token, "?organization_id="+orgID)), func(name string) bool { return name == "credential.failed" })
	want := []string{"api_key.revoked", "api_key.rotated", "api_key.rotated", "api_key.created", "session.created", "session.created",
		"session.ended", "session.created", "organization.created", "user.registered"}
	if !slices.Equal(got, want) {
		t.Errorf("audit log = %q, want %q", got, want)
	}
}

func TestRegister_Invalid(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for _, c := range []struct {
		username, email, password string
		want                      string
	}{
		{"ab", "a@example.com", apitest.GoodPassword, "username"},
		{strings.Repeat("a", 33), "a@example.com", apitest.GoodPassword, "username"},
		{"a b c", "a@example.com", apitest.GoodPassword, "username"},
		{"me@home", "a@example.com", apitest.GoodPassword, "username"},
		{"jürgen", "a@example.com", apitest.GoodPassword, "username"},
		{"fine", "", apitest.GoodPassword, "email"},
		{"fine", "a", apitest.GoodPassword, "email"},
		{"fine", "a@", apitest.GoodPassword, "email"},
		{"fine", "a@b@c", apitest.GoodPassword, "email"},
		{"fine", "Bob <b@example.com>", apitest.GoodPassword, "email"},
		{"fine", "<b@example.com>", apitest.GoodPassword, "email"},
		{"fine", `"b c"@example.com`, apitest.GoodPassword, "email"},
		{"fine", "a@example..com", apitest.GoodPassword, "email"},
		{"fine", "a@[127.0.0.1]", apitest.GoodPassword, "email"},
		{"fine", "a@ex_ämple.com", apitest.GoodPassword, "email"},
		{"fine", "a@example.com\r\nBcc: x", apitest.GoodPassword, "email"},
		{"fine", strings.Repeat("a", 250) + "@example.com", apitest.GoodPassword, "email"},
		{"fine", "a@example.com", "", "password"},
		{"fine", "a@example.com", "123456789", "password"},
		{"fine", "a@example.com", strings.Repeat("ä", 129), "password"},
		{"fine", "a@example.com", "Password123", "password"},
		{"fine", "a@example.com", "qwertyuiop", "password"},
		{"fine", "a@example.com", "aaaaaaaaaaaa", "password"},
		{"somebodyelse", "a@example.com", "SomebodyElse12", "password"},
		{"fine", "longaddress@example.com", "longaddress@example.com", "password"},
		{"x", "x", "x", "email,password,username"},
	} {
		a := e.Send("POST", "/api/v1/auth/register", "", object{"username": c.username, "email": c.email, "password": c.password})
		var got []string
		for f := range e.Fields(a) {
			got = append(got, f)
		}
		slices.Sort(got)
		if strings.Join(got, ",") != c.want {
			t.Errorf("%q %q %q: errors in %q, want %q", c.username, c.email, c.password, got, c.want)
		}
	}
	ok := e.Send("POST", "/api/v1/auth/register", "", object{"username": "a.b_c-1", "email": "a+b@mail.example.com", "password": strings.Repeat("ä", 128)})
	e.Want(ok, 201, "")
}

func TestRegister_Taken(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	post := func(name, email string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/register", "", object{"username": name, "email": email, "password": apitest.GoodPassword})
	}
	e.Want(post(strings.ToUpper(p.Name), "other@example.com"), 409, "username_taken")
	e.Want(post("other-name", strings.ToUpper(p.Email)), 409, "email_taken")

	// Many at once: one wins, the others are told.
	var wg sync.WaitGroup
	statuses := make([]int, 8)
	for i := range statuses {
		wg.Go(func() {
			statuses[i] = post("at-once", fmt.Sprintf("at-once-%d@example.com", i)).Status
		})
	}
	wg.Wait()
	slices.Sort(statuses)
	if statuses[0] != 201 || statuses[1] != 409 || statuses[7] != 409 {
		t.Errorf("registering one name at once: %v", statuses)
	}
}

func TestLogin_OneAnswerForEveryFailure(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	put := func(name string, change func(*state.User)) apitest.Person {
		p := e.Register()
		u, _ := e.Cluster.User(p.ID)
		u.Username = name
		change(u)
		e.Cluster.PutUser(*u)
		p.Name = name
		return p
	}
	p := e.Register()
	disabled := put("disabled-one", func(u *state.User) { u.DisabledAt = 1 })
	deleted := put("deleted-one", func(u *state.User) { u.DeletedAt = 1 })
	passwordless := put("passwordless", func(u *state.User) { u.PasswordHash = "" })
	type key struct{ status, body, challenge string }
	seen := map[key][]string{}
	for _, c := range []struct{ name, password string }{
		{p.Name, "wrong-password-1"}, {p.Name, ""}, {"nobody-here", apitest.GoodPassword}, {"nobody@example.com", apitest.GoodPassword},
		{"not a name", apitest.GoodPassword}, {"@", apitest.GoodPassword}, {disabled.Name, apitest.GoodPassword}, {deleted.Name, apitest.GoodPassword},
		{passwordless.Name, apitest.GoodPassword}, {p.Name, strings.Repeat("x", 60000)},
	} {
		if c.password == "" {
			e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": c.name, "password": c.password}), 422, "invalid_input")
			continue
		}
		a := e.Send("POST", "/api/v1/auth/login", "", object{"username": c.name, "password": c.password}, "X-Request-Id", "same")
		e.Want(a, 401, "invalid_credentials")
		k := key{fmt.Sprint(a.Status), a.Body, a.Header.Get("Www-Authenticate")}
		seen[k] = append(seen[k], c.name)
	}
	if len(seen) != 1 {
		t.Errorf("failures can be told apart: %v", seen)
	}
}

// Every failed sign-in does the work of one hash, whether there is an account or not: with no worker free, all wait.
func TestLogin_UnknownUserWaitsForAWorkerToo(t *testing.T) {
	t.Parallel()
	held := make(heldWorker)
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.HashWorker = held })
	p := e.Register()
	release := holdHashSlots(e.Server, held)
	var wg sync.WaitGroup
	for _, name := range []string{p.Name, "nobody-here", "no such name"} {
		wg.Go(func() {
			if a := e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": "wrong-password-1"}); a.Status != 401 {
				t.Errorf("%q: status %d", name, a.Status)
			}
		})
	}
	apitest.Eventually(t, "three sign-ins in the queue", func() bool { return e.Server.Passwords.Count().Waiting == 3 })
	release()
	wg.Wait()
}

func TestPasswords_FullQueueIsOverloaded(t *testing.T) {
	t.Parallel()
	held := make(heldWorker)
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Auth.Argon2.Workers, cfg.Auth.Argon2.Queue, cfg.HashWorker = 1, 2, held })
	p := e.Register()
	release := holdHashSlots(e.Server, held)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			e.Login(p)
		})
	}
	apitest.Eventually(t, "two sign-ins in the queue", func() bool { return e.Server.Passwords.Count().Waiting == 2 })
	before := e.Limits.Refunded()
	a := e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword})
	e.Want(a, 503, "overloaded")
	if a.Header.Get("Retry-After") == "" {
		t.Error("no Retry-After on a full queue")
	}
	if got := e.Limits.Refunded() - before; got != 4 { // the address and the three rules of the guard
		t.Errorf("refunded %d units, want 4", got)
	}
	a = e.Send("POST", "/api/v1/auth/register", "", object{"username": "late-comer", "email": "late@example.com", "password": apitest.GoodPassword})
	e.Want(a, 503, "overloaded")
	release()
	wg.Wait()
}

func TestSignInGuard(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	try := func(name, password, from string) apitest.Answer {
		return e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": password}, "X-Forwarded-For", from)
	}
	// Successes do not count.
	for range 15 {
		e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.1"), 200, "")
	}
	for range 10 {
		e.Want(try(p.Name, "wrong-password-1", "192.0.2.1"), 401, "invalid_credentials")
	}
	a := try(p.Name, apitest.GoodPassword, "192.0.2.1")
	e.Want(a, 429, "rate_limit_exceeded")
	if a.Header.Get("Retry-After") == "" || a.Problem(t).RetryAfter < 1 {
		t.Errorf("no Retry-After: %v", a.Header)
	}
	if a.Header.Get("X-RateLimit-Limit") != "1000000" || a.Header.Get("X-RateLimit-Remaining") == "0" {
		t.Errorf("the guard shows in the headers: %v", a.Header)
	}
	// Nor do sign-ins that the cluster could not take: an outage keeps nobody out after its end.
	e.Cluster.SetOnPropose(func(state.Command) (bool, error) { return false, state.ErrUnavailable })
	for range 15 {
		e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.2"), 503, "cluster_unavailable")
	}
	e.Cluster.SetOnPropose(nil)
	e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.2"), 200, "")
	// An account that does not exist is guarded just so.
	for range 10 {
		e.Want(try("nobody-here", "wrong-password-1", "192.0.2.7"), 401, "invalid_credentials")
	}
	e.Want(try("nobody-here", "wrong-password-1", "192.0.2.7"), 429, "rate_limit_exceeded")
	// From elsewhere the owner gets in, and from here others do.
	e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.2"), 200, "")
	e.Want(try(other.Name, apitest.GoodPassword, "192.0.2.1"), 200, "")
	e.Clock.Advance(time.Minute)
	e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.1"), 200, "")
	e.Limits.Undecided.Store(true)
	defer e.Limits.Undecided.Store(false)
	e.Want(try(p.Name, apitest.GoodPassword, "192.0.2.1"), 503, "cluster_unavailable")
}

func TestFailedSignIns_AreAuditedWithoutAFlood(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.Limit.Anonymous = limiter.Rule{Limit: 1e9, Window: 60, Algorithm: limiter.SlidingWindow}
	})
	p := e.Register()
	before := e.Cluster.Index()
	for i := range 200 {
		e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": "wrong-password-1"}, "X-Forwarded-For", fmt.Sprintf("192.0.2.%d", i%20))
	}
	failed := func() (events []object) { return e.Events(p.Token, "?event=session.failed&limit=200") }
	apitest.Eventually(t, "failed sign-ins audited", func() bool { return len(failed()) >= 20 })
	if got := e.Cluster.Index() - before; got > 40 {
		t.Errorf("200 failed sign-ins made %d log entries", got)
	}
	for _, ev := range failed() {
		if ev["result"] != "failure" || ev["detail"].(object)["attempts"] == "" || ev["subject"].(object)["id"] != p.ID {
			t.Errorf("event %v", ev)
		}
	}
	// After the quiet time, the rest comes with its number.
	total := func() (n int) {
		for _, ev := range failed() {
			var k int
			fmt.Sscan(ev["detail"].(object)["attempts"].(string), &k)
			n += k
		}
		return n
	}
	e.Clock.Advance(61 * time.Second)
	apitest.Eventually(t, "all attempts counted", func() bool { return total() == 200 })
}

func TestWrites_UnknownOutcomeHappensOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	var tries int
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.CreateOrg); !ok {
			return false, nil
		}
		tries++
		return tries == 2, map[int]error{1: state.ErrUnknown, 2: state.ErrUnknown}[tries]
	})
	a := e.Send("POST", "/api/v1/organizations", p.Token, object{"name": "Once"})
	e.Want(a, 201, "")
	list := e.Send("GET", "/api/v1/organizations", p.Token, nil).Object(t)["data"].([]any)
	if len(list) != 2 {
		t.Errorf("%d organizations, want the personal one and one more", len(list))
	}
	// What is known not to have happened is a 503 at once.
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	a = e.Send("POST", "/api/v1/organizations", p.Token, object{"name": "Never"})
	e.Want(a, 503, "cluster_unavailable")
	// Reads go on from what the node knows.
	e.Want(e.Send("GET", "/api/v1/organizations", p.Token, nil), 200, "")
}
