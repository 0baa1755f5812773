package acme

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"sluice/node/datadir"
	"sluice/node/secret"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

const first, second = "a.example.com", "b.example.com"

// fixture is a leader with the real state machine and a movable clock. Its authority refuses everything. The system tests have one
// that issues certificates.
type fixture struct {
	*fsmtest.Fixture
	t        *testing.T
	cfg      Config
	now      time.Time
	peer     Setup
	requests atomic.Int64
	respond  http.HandlerFunc
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{Fixture: fsmtest.Fresh(t), t: t, now: time.Now(), respond: http.NotFound}
	f.Must(state.RaiseLevel{Level: state.Level10})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		f.respond(w, r)
	}))
	t.Cleanup(server.Close)
	disk := fsmtest.Get[*datadir.Dir](t)(datadir.Open(t.TempDir(), f.now))
	t.Cleanup(func() { disk.Close() })
	f.peer = Setup{Directory: server.URL, Domains: []string{first, second}}
	f.cfg = Config{
		Setup: f.peer, Cluster: f, Disk: disk, Sealer: fsmtest.Get[*secret.Sealer](t)(secret.NewSealer([]byte(secret.New()))),
		Clock: func() time.Time { return f.now }, Log: fsmtest.Quiet(),
	}
	return f
}

func (f *fixture) Certificates() ([]state.Certificate, error) { return f.View.Certificates() }
func (f *fixture) Subscribe(changed func()) func()            { return f.FSM.Subscribe(changed) }
func (f *fixture) Confirmed() bool                            { return true }
func (f *fixture) MayOrder() bool                             { return true }

func (f *fixture) Propose(_ context.Context, c state.Command) (state.Result, error) {
	return f.Do(c), nil
}

func (f *fixture) Prepare(context.Context, Challenge) map[string]Setup {
	return map[string]Setup{"leader": f.cfg.Setup, "peer": f.peer}
}

func (f *fixture) start() *Service { return fsmtest.Get[*Service](f.t)(New(f.cfg)) }

// sign returns a certificate that is valid for a year from issued. Its last name labels it.
func (f *fixture) sign(issued time.Time, names ...string) (chain, key []byte) {
	pair := fsmtest.Get[*tls.Certificate](f.t)(selfSign(names, issued))
	der := fsmtest.Get[[]byte](f.t)(x509.MarshalECPrivateKey(pair.PrivateKey.(*ecdsa.PrivateKey)))
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
}

func (f *fixture) store(directory, name, label string, issued time.Time) {
	chain, key := f.sign(issued, name, label)
	c := state.Certificate{Directory: directory, Name: name, Chain: chain, NotBefore: issued.UnixMilli(), NotAfter: issued.AddDate(1, 0, 0).UnixMilli()}
	c.SealedKey = fsmtest.Get[[]byte](f.t)(f.cfg.Sealer.Seal(c.KeyPurpose(), key))
	f.Must(state.PutCertificate{Certificate: c})
}

func (f *fixture) useFile(names ...string) {
	chain, key := f.sign(f.now, names...)
	path := filepath.Join(f.t.TempDir(), "site.pem")
	if err := os.WriteFile(path, append(chain, key...), 0o600); err != nil {
		f.t.Fatal(err)
	}
	f.cfg.Files = fsmtest.Get[*secret.Certificates](f.t)(secret.OpenCertificates("http", path, path, "", f.cfg.Log))
}

func TestHandshake_GetsTheBestCertificate(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	want := func(labels string) {
		t.Helper()
		s := f.start()
		var got []string
		for _, name := range []string{first, strings.ToUpper(second), "", "stranger.example.org", "old.example.com"} {
			label := "temporary"
			if pair, _ := s.TLS().GetCertificate(&tls.ClientHelloInfo{ServerName: name}); pair != s.selfSigned {
				label = pair.Leaf.DNSNames[len(pair.Leaf.DNSNames)-1]
			}
			got = append(got, label)
		}
		if strings.Join(got, " ") != labels {
			t.Errorf("the handshakes get %q, want %s", got, labels)
		}
	}
	want("temporary temporary temporary temporary temporary")
	f.store("https://staging.example", first, "staging", f.now)
	f.store(f.cfg.Directory, second, "expired", f.now.AddDate(-2, 0, 0))
	want("staging expired staging staging staging")
	f.useFile("old.example.com", "file")
	want("staging expired staging staging file")
	f.useFile("*.example.com", "file")
	want("file file file file file")
	f.store(f.cfg.Directory, first, "ordered", f.now.Add(-time.Hour))
	want("ordered file ordered ordered file")
	if got := f.requests.Load(); got != 0 {
		t.Errorf("the handshakes have caused %d requests to the authority", got)
	}

	f.cfg.Domains = []string{first}
	for name, watched := range map[string]bool{"*.example.com": true, first: false} {
		f.useFile(name)
		if got := f.start().FileExpiry(); (got != 0) != watched {
			t.Errorf("a file for %s has the expiry %v; want it reported: %t", name, got, watched)
		}
	}
}

// TestOrders_CrashLoopStaysWithinLimits restarts a node at random moments. Half of its processes die during their order.
func TestOrders_CrashLoopStaysWithinLimits(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		f, random := newFixture(t), rand.New(rand.NewPCG(seed, 0))
		var attempts []time.Time
		for end := f.now.Add(3 * time.Hour); f.now.Before(end); f.now = f.now.Add(time.Duration(random.IntN(60)) * time.Second) {
			life, die := context.WithCancel(t.Context())
			f.respond = http.NotFound
			if random.IntN(2) == 0 {
				f.respond = func(http.ResponseWriter, *http.Request) { die() }
			}
			f.start().maintain(life, life, first, time.Time{})
			die()
			if f.requests.Swap(0) > 0 {
				attempts = append(attempts, f.now)
			}
		}
		if len(attempts) < 6 {
			t.Fatalf("seed %d: %d attempts in three hours, want the node to keep trying", seed, len(attempts))
		}
		for i, at := range attempts[4:] {
			if span := at.Sub(attempts[i]); span <= time.Hour {
				t.Fatalf("seed %d: five attempts within %v", seed, span)
			}
		}
	}
}

func TestOrders_WaitForAllNodesAndForTheAuthority(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.respond = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "7200")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprintf(w, `{"type": %q, "detail": "too many\ncertificates"}`, acme.ProblemTypeRateLimited)
	}
	s := f.start()
	f.peer = Setup{}
	if err := s.attempt(t.Context(), t.Context(), s.record(first)); err == nil || f.requests.Load() > 0 || s.record(first).Attempts > 0 {
		t.Fatalf("an order has begun although a node lacks [http.acme] (%v)", err)
	}
	f.peer = f.cfg.Setup
	s.maintain(t.Context(), t.Context(), first, time.Time{})
	got := f.start().Status()
	if d := got[0]; d.Error != "rateLimited: too many certificates" || d.NextOrderAt.Unix() != f.now.Unix()+7200 || d.Overdue {
		t.Errorf("got %+v, want the error, and the next order in two hours", d)
	}
	if d := got[1]; d.Error != "" || d.NextOrderAt.After(f.now) {
		t.Errorf("got %+v, want the other name to be due", d)
	}
	f.now = f.now.Add(firstGrace + time.Second)
	if !s.Status()[0].Overdue {
		t.Error("the first certificate is not overdue")
	}
	f.now = f.now.AddDate(-1, 0, 0)
	if d := s.Status()[0]; d.NextOrderAt.After(f.now) {
		t.Errorf("after the clock was corrected, the next order is at %v, want it now", d.NextOrderAt)
	}
}

func TestOrders_AnUnreachableAuthorityEarnsNoLongPause(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.respond = func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	f.Must(state.PutCertificate{Certificate: state.Certificate{Directory: f.cfg.Directory, Name: first, Attempts: 24}})
	s := f.start()
	s.maintain(t.Context(), t.Context(), first, time.Time{})
	if r := s.record(first); r.Attempts != 24 || r.RetryAt != f.now.Add(unreachablePause).UnixMilli() || r.Cure != cureReach {
		t.Errorf("got %+v, want the same count and a short pause", r)
	}
}

func TestOrders_AnOperatorsFailurePostponesNothing(t *testing.T) {
	t.Parallel()
	f, random := newFixture(t), rand.New(rand.NewPCG(1, 0))
	s := f.start()
	impatient, cancel := context.WithCancel(t.Context())
	cancel() // Renew only asks for the order
	for range 15 {
		s.maintain(t.Context(), t.Context(), first, time.Time{})
		scheduled := time.UnixMilli(s.record(first).RetryAt)
		for range random.IntN(3) {
			f.now = f.now.Add(time.Duration(random.Int64N(int64(scheduled.Sub(f.now) / 2))))
			s.Renew(impatient, first)
			s.maintain(t.Context(), t.Context(), first, time.Time{})
			r := s.record(first)
			if r.FailedAt != f.now.UnixMilli() {
				t.Fatalf("the last failure is at %d, want one at %d", r.FailedAt, f.now.UnixMilli())
			}
			if got := time.UnixMilli(r.RetryAt); !got.Equal(scheduled) {
				t.Fatalf("after attempt %d, the next is at %v, want %v", r.Attempts, got, scheduled)
			}
		}
		f.now = scheduled
	}
}

func TestRenew_CommandsAtOnceShareTheAccountsNewKey(t *testing.T) {
	t.Parallel()
	for _, keyChanges := range []bool{true, false} {
		f := newFixture(t)
		s := f.start()
		results := make(chan error, 2)
		renew := func() {
			version := s.record(first).Version
			go func() {
				_, err := s.Renew(t.Context(), first)
				results <- err
			}()
			for deadline := time.Now().Add(time.Minute); s.record(first).Version == version; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("Renew has not asked for an order")
				}
			}
		}
		renew()
		want := ErrAccountKey
		if keyChanges {
			want = nil
			if err := s.storeAccountKey(t.Context(), []byte("key"), f.now.Add(keyChangePause).UnixMilli()); err != nil {
				t.Fatal(err)
			}
		}
		renew()
		chain, _ := f.sign(f.now, first)
		if err := s.update(t.Context(), first, func(c *state.Certificate) { c.Chain = chain }); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := <-results; !errors.Is(err, want) {
				t.Errorf("the account's key changes: %t; got %v, want %v", keyChanges, err, want)
			}
		}
	}
}

func TestOrders_APausedNameKeepsItsLink(t *testing.T) {
	t.Parallel()
	link := "https://portal.example.com/sfe/v1/unpause?jwt=" + strings.Repeat("x", 900)
	var log strings.Builder
	f := newFixture(t)
	f.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	f.respond = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprintf(w, `{"type": %q, "detail": "Please visit: %s"}`, acme.ProblemTypeRateLimited, link)
	}
	s := f.start()
	s.maintain(t.Context(), t.Context(), first, time.Time{})
	if !strings.Contains(log.String(), link) {
		t.Errorf("the log has %q, want the whole link", log.String())
	}
	if got := s.Status()[0].Cure; !strings.Contains(got, "open the link") {
		t.Errorf("the cure is %q, want it to name the link", got)
	}
}

func TestServed_CountsAFileThatTakesOver(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	if got := f.start().Served(); len(got) > 0 {
		t.Errorf("got %v before the first order, want nothing", got)
	}
	f.store(f.cfg.Directory, first, "ordered", f.now.AddDate(-1, 0, 1))
	f.store(f.cfg.Directory, second, "ordered", f.now.AddDate(-1, 0, -1))
	f.useFile(first, "file")
	served := f.start().Served()
	for name, want := range map[string]string{first: "file", second: "ordered", "http.tls_cert": "file"} {
		if got := served[name].DNSNames[1]; got != want {
			t.Errorf("%s: got the certificate %q, want %q", name, got, want)
		}
	}
}

func TestRenewal_IsChosenOnceAndInTime(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	for range 10_000 {
		issued, lifetime := int64(1_800_000_000_000), 60_000+random.Int64N(1<<random.IntN(35))
		from, length := issued-lifetime/2+random.Int64N(2*lifetime), 1+random.Int64N(lifetime/4)
		ask := func() *acme.RenewalInfo {
			info := &acme.RenewalInfo{SelectedTime: time.UnixMilli(from + random.Int64N(length))}
			info.SuggestedWindow.Start, info.SuggestedWindow.End = time.UnixMilli(from), time.UnixMilli(from+length)
			return info
		}
		r := stored{Certificate: state.Certificate{NotBefore: issued, NotAfter: issued + lifetime}, pair: new(tls.Certificate)}
		if got := renewalTime(&r.Certificate, new(acme.RenewalInfo)); got != issued+lifetime*2/3 {
			t.Fatalf("%+v: without a suggestion, got %d, want two thirds", r, got)
		}
		scheduleNew(&r.Certificate, ask(), issued)
		at, earliest, latest := r.orderAt(issued), issued+min(lifetime/10, maxPause.Milliseconds()), issued+lifetime*3/4
		switch {
		case at < earliest || at > latest:
			t.Fatalf("%+v: the order is at %d, want %d to %d", r, at, earliest, latest)
		case at < min(from, latest) || at > max(from+length, earliest):
			t.Fatalf("%+v: the order is at %d, want it within %d ms after %d", r, at, length, from)
		case max(renewalTime(&r.Certificate, ask()), r.RetryAt) != at:
			t.Fatalf("%+v: the same suggestion has moved the renewal", r)
		case r.overdue(issued, at) || !r.overdue(issued, issued+lifetime*4/5):
			t.Fatalf("%+v: want it overdue after its moment, and with a fifth of its lifetime left", r)
		}
	}
}

func TestPrune_KeepsWhatCanReturn(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	old := f.now.AddDate(-2, 0, 0)
	f.Must(state.PutCertificate{Certificate: state.Certificate{Directory: f.cfg.Directory}})
	f.store(f.cfg.Directory, first, "wanted", old)
	f.store(f.cfg.Directory, "valid.example.com", "removed", f.now)
	f.store(f.cfg.Directory, "expired.example.com", "removed", old)
	f.store("https://staging.example", second, "staging", old)
	f.start().prune(t.Context())
	var got []string
	for _, c := range fsmtest.Get[[]state.Certificate](t)(f.Certificates()) {
		got = append(got, cmp.Or(c.Name, "account"))
	}
	if want := "account a.example.com valid.example.com"; strings.Join(got, " ") != want {
		t.Errorf("%q remain, want %s", got, want)
	}
}
