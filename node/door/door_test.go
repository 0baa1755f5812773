package door

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/node/datadir"
	"sluice/node/peer"
)

func alone(key byte) (*Door, *time.Time) {
	now := time.Unix(1_800_000_000, 0)
	return New([32]byte{key}, func() time.Time { return now }, new(peer.Client), func() []datadir.Member { return nil }), &now
}

func TestSession_OnlyHereAndInTime(t *testing.T) {
	t.Parallel()
	d, now := alone(1)
	other, _ := alone(2)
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
	d, now := alone(1)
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
	for range maxEntries {
		code, _, _ = d.NewLink(Grant{})
	}
	if _, _, err := d.NewLink(Grant{}); code == "" || !errors.Is(err, ErrFull) {
		t.Errorf("one link too many: %v", err)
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
	other, _ := alone(2)
	_, cookie := other.Begin(Grant{Role: 2})
	f.Add(cookie)
	f.Add(".")
	f.Fuzz(func(t *testing.T, text string) {
		d, _ := alone(1)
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
