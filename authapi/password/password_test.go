package password

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

const goodPassword = "secure-password-123"

func TestPasswords_WaiterLeavesWithItsContext(t *testing.T) {
	t.Parallel()
	h := New(Config{Argon2: Argon2Config{Workers: 1, Queue: 1}})
	h.slots <- struct{}{} // the one worker is busy
	ctx, cancel := context.WithCancel(t.Context())
	left := make(chan error)
	go func() {
		_, err := h.Hash(ctx, goodPassword)
		left <- err
	}()
	longtest.WaitUntil(t, 10*time.Second, "the request waits", func() bool { return h.Count().Waiting == 1 })
	if _, err := h.Hash(t.Context(), goodPassword); !errors.Is(err, state.ErrOverloaded) {
		t.Errorf("beyond the queue: %v, want ErrOverloaded", err)
	}
	cancel()
	if err := <-left; !errors.Is(err, state.ErrOverloaded) {
		t.Errorf("a waiter whose context ended: %v, want ErrOverloaded", err)
	}
	if got := h.Count().Rejected; got != 2 {
		t.Errorf("%d turned away, want 2", got)
	}
	<-h.slots
	if _, err := h.Hash(t.Context(), goodPassword); err != nil {
		t.Errorf("after that: %v", err)
	}
}

func TestPasswordsAtRealCost(t *testing.T) {
	t.Parallel()
	h := New(Config{Argon2: Argon2Config{MemoryKiB: 19456, Iterations: 2, Parallelism: 1}})
	encoded, err := h.Hash(t.Context(), goodPassword)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(encoded, "$argon2id$v=19$m=19456,t=2,p=1$") {
		t.Errorf("encoded = %q", encoded)
	}
	for password, want := range map[string]bool{goodPassword: true, goodPassword + " ": false, "": false} {
		if ok, err := h.Check(t.Context(), encoded, password); (ok != NoMatch) != want || err != nil {
			t.Errorf("Check(%q) = %v, %v; want %v", password, ok, err, want)
		}
	}
	if ok, err := h.Check(t.Context(), "", goodPassword); ok != NoMatch || err != nil {
		t.Errorf("Check without a hash = %v, %v", ok, err)
	}
}

func TestPHC(t *testing.T) {
	t.Parallel()
	const good = "$argon2id$v=19$m=64,t=1,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	if got, err := reencode(good); err != nil || got != good {
		t.Errorf("reencode(%q) = %q, %v", good, got, err)
	}
	for _, bad := range []string{
		"", "$", "$argon2i$v=19$m=64,t=1,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAA", strings.Replace(good, "v=19", "v=16", 1),
		strings.Replace(good, "m=64", "m=4", 1), strings.Replace(good, "m=64", "m=99999999", 1), strings.Replace(good, "m=64", "m=064", 1),
		strings.Replace(good, "t=1", "t=0", 1), strings.Replace(good, "t=1", "t=99", 1), strings.Replace(good, "p=1", "p=0", 1),
		strings.Replace(good, "p=1", "p=1x", 1), strings.Replace(good, "p=1", "p=1,x=2", 1), good + "=", good + "$", good[:60], "x" + good,
		strings.Replace(good, "$AAAAAAAAAAAAAAAAAAAAAA$", "$AAA$", 1),
	} {
		if got, err := reencode(bad); err == nil {
			t.Errorf("reencode(%q) = %q, want an error", bad, got)
		}
	}
}

// reencode renders what it reads.
func reencode(s string) (string, error) {
	h, err := parsePHC(s)
	if err != nil {
		return "", err
	}
	return h.String(), nil
}
