package account_test

import (
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/argon2"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// pausedWorker is a HashWorker whose hashes wait while the test holds its lock.
type pausedWorker struct {
	apitest.CountingWorker
	held   sync.RWMutex
	hashes atomic.Int64
}

func (w *pausedWorker) Argon2id(password, salt []byte, iterations, memoryKiB uint32, parallelism, length uint8) ([]byte, error) {
	w.held.RLock()
	defer w.held.RUnlock()
	w.hashes.Add(1)
	return argon2.IDKey(password, salt, iterations, memoryKiB, parallelism, uint32(length)), nil
}

// atOnce makes n calls, and counts their statuses. No hash ends before all calls have caught up, which they do just before the guards.
func (w *pausedWorker) atOnce(e *apitest.API, n int, call func() apitest.Answer) map[int]int {
	var all sync.WaitGroup
	answers := make([]apitest.Answer, n)
	func() {
		w.held.Lock()
		defer w.held.Unlock()
		before := e.Cluster.CatchUps()
		for i := range n {
			all.Go(func() { answers[i] = call() })
		}
		apitest.Eventually(e.T, "all calls have arrived", func() bool { return e.Cluster.CatchUps() >= before+int64(n) })
	}()
	all.Wait()
	statuses := map[int]int{}
	for _, a := range answers {
		statuses[a.Status]++
	}
	return statuses
}

func signInFrom(e *apitest.API, name, password, from string) apitest.Answer {
	return e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": password}, "X-Forwarded-For", from)
}

func TestGuards_RightPasswordsPassAtOnce(t *testing.T) {
	t.Parallel()
	for _, wrongBefore := range []int{0, 9} {
		worker := new(pausedWorker)
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.HashWorker = worker })
		p := e.Register()
		for name, send := range map[string]func(password string) apitest.Answer{
			"sign-in": func(password string) apitest.Answer { return signInFrom(e, p.Name, password, "192.0.2.1") },
			"enrolment": func(password string) apitest.Answer {
				return e.Send("POST", "/api/v1/auth/me/totp", p.Token, object{"password": password})
			},
		} {
			for range wrongBefore {
				e.Want(send("wrong-password-1"), 401, "invalid_credentials")
			}
			got := worker.atOnce(e, 14, func() apitest.Answer { return send(apitest.GoodPassword) })
			if got[200] != 14 {
				t.Errorf("%s after %d wrong passwords: the statuses are %v, want 14 times 200", name, wrongBefore, got)
			}
		}
	}
}

func TestGuards_WrongPasswordsAtOnceStayWithinTheLimit(t *testing.T) {
	t.Parallel()
	worker := new(pausedWorker)
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.HashWorker = worker })
	for _, name := range []string{e.Register().Name, "nobody-here"} {
		worker.hashes.Store(0)
		got := worker.atOnce(e, 30, func() apitest.Answer { return signInFrom(e, name, "wrong-password-1", "192.0.2.1") })
		if want := map[int]int{401: 10, 429: 20}; !maps.Equal(got, want) {
			t.Errorf("%s: the statuses are %v, want %v", name, got, want)
		}
		if n := worker.hashes.Load(); n != 10 {
			t.Errorf("%s: %d passwords were checked, want 10", name, n)
		}
		if wait := signInFrom(e, name, apitest.GoodPassword, "192.0.2.1").Problem(t).RetryAfter; wait != 53 {
			t.Errorf("%s: retry_after is %d, want the 53 seconds until the window ends", name, wait)
		}
	}
}

func TestGuards_CountAnAccountByItsIPv6Network(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, other := e.Register(), e.Register()
	for _, name := range []string{p.Name, "nobody-here"} {
		checked := 0
		for i := range 60 {
			if signInFrom(e, name, "wrong-password-1", fmt.Sprintf("2001:db8:1:%x::1", i<<8)).Status == 401 {
				checked++
			}
		}
		if checked != 50 {
			t.Errorf("%s: %d wrong passwords from one /48 were checked, want 50", name, checked)
		}
	}
	e.Want(signInFrom(e, p.Name, apitest.GoodPassword, "2001:db8:1:ffff::1"), 429, "rate_limit_exceeded")
	e.Want(signInFrom(e, p.Name, apitest.GoodPassword, "2001:db8:2::1"), 200, "")
	e.Want(signInFrom(e, other.Name, apitest.GoodPassword, "2001:db8:1::1"), 200, "")
}

// A code works once. The other calls that send it have guessed nothing.
func TestGuards_ACodeSentManyTimesLocksNobodyOut(t *testing.T) {
	t.Parallel()
	worker := new(pausedWorker)
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.HashWorker = worker })
	p := e.Register()
	d := enrol(e, p.Token)
	e.Clock.Advance(time.Minute)
	code := d.code(0)
	got := worker.atOnce(e, 16, func() apitest.Answer { return loginWith(e, p, code) })
	if want := map[int]int{200: 1, 401: 15}; !maps.Equal(got, want) {
		t.Errorf("the statuses are %v, want %v", got, want)
	}
	e.Want(loginWith(e, p, d.code(1)), 200, "")
}
