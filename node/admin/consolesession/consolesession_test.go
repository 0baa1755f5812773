package consolesession

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

func alone(t testing.TB, key byte) (*Store, *time.Time) {
	now := time.Unix(1_800_000_000, 0)
	data, err := datadir.Open(t.TempDir(), now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = data.Close() })
	return restarted(&Store{key: [32]byte{key}, clock: func() time.Time { return now }, data: data}), &now
}

func restarted(d *Store) *Store {
	return New(Config{Key: d.key, Clock: d.clock, Log: slog.New(slog.DiscardHandler), Data: d.data, Client: new(peer.Client), Members: func() []datadir.Member { return nil }})
}

func TestSignOut_OutlastsARestart(t *testing.T) {
	t.Parallel()
	d, now := alone(t, 1)
	works := func(cookie string) bool {
		_, ok := restarted(d).Session(t.Context(), cookie)
		return ok
	}
	s, ended := d.Begin(Grant{})
	_, other := d.Begin(Grant{})
	if d.End(t.Context(), s); works(ended) || !works(other) {
		t.Errorf("the ended session works: %v; the other one: %v", works(ended), works(other))
	}
	if err := os.WriteFile(filepath.Join(d.data.Path(), "signouts.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	*now = now.Add(time.Second)
	if _, fresh := d.Begin(Grant{}); works(ended) || !works(fresh) {
		t.Errorf("with a damaged file, the ended session works: %v; a new one: %v", works(ended), works(fresh))
	}
}

func TestSignOuts_BoundedAndNeverForgotten(t *testing.T) {
	t.Parallel()
	session := func(token string, i int64) Session {
		return Session{Grant: Grant{Token: token}, ID: fmt.Sprint(i), Expires: 100 + i}
	}
	var all signOuts
	for i := range int64(2 * maxPerToken) {
		all = all.with(session("reader", i), 0)
	}
	for i := range int64(3 * maxPerToken) {
		if all.has(session("reader", i)) != (i < 2*maxPerToken) || all.has(session("operator", i)) {
			t.Fatalf("session %d is judged wrongly", i)
		}
	}
	if n := len(all["reader"].Sessions); n > maxPerToken {
		t.Errorf("%d sign-outs are kept", n)
	}
	if all = all.with(session("operator", 5000), 5000); len(all) != 1 {
		t.Errorf("expired sign-outs are kept: %v", all)
	}
}

func TestSession_OnlyHereAndInTime(t *testing.T) {
	t.Parallel()
	d, now := alone(t, 1)
	other, _ := alone(t, 2)
	made, cookie := d.Begin(Grant{Name: "ada", Role: 1})
	*now = now.Add(SessionLife - time.Second)
	if got, ok := d.Session(t.Context(), cookie); !ok || got != made {
		t.Errorf("got %+v, want %+v", got, made)
	}
	if _, ok := other.Session(t.Context(), cookie); ok {
		t.Error("another cluster takes the cookie")
	}
	*now = now.Add(time.Second)
	if _, ok := d.Session(t.Context(), cookie); ok {
		t.Error("the session has not expired")
	}
}

func TestLink_OnceInTimeAndBounded(t *testing.T) {
	t.Parallel()
	d, now := alone(t, 1)
	code, _, _ := d.NewLink(Grant{})
	var taken atomic.Int32
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			if _, ok := d.Redeem(t.Context(), code); ok {
				taken.Add(1)
			}
		})
	}
	if wg.Wait(); taken.Load() != 1 {
		t.Errorf("a link worked %d times", taken.Load())
	}
	for range maxPerToken {
		code, _, _ = d.NewLink(Grant{})
	}
	if _, _, err := d.NewLink(Grant{}); code == "" || !errors.Is(err, ErrFull) {
		t.Errorf("one link too many: %v", err)
	}
	if _, _, err := d.NewLink(Grant{Token: "another"}); err != nil {
		t.Errorf("one token has taken the room of another: %v", err)
	}
	*now = now.Add(LinkLife)
	if _, ok := d.Redeem(t.Context(), code); ok {
		t.Error("the link has not expired")
	}
	if _, _, err := d.NewLink(Grant{}); err != nil {
		t.Errorf("expired links take room: %v", err)
	}
}

func FuzzSession(f *testing.F) {
	d, _ := alone(f, 1)
	other, _ := alone(f, 2)
	_, cookie := other.Begin(Grant{Role: 2})
	f.Add(cookie)
	f.Add(".")
	f.Fuzz(func(t *testing.T, text string) {
		for _, cookie := range []string{text, d.sign("link", text)} {
			if _, ok := d.Session(t.Context(), cookie); ok {
				t.Errorf("%q is a session", cookie)
			}
		}
		if _, ok := d.Redeem(t.Context(), d.sign("link", text)); ok {
			t.Errorf("%q is a link", text)
		}
	})
}
