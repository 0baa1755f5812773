package sluice

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func together(n int, call func(i int)) {
	var callers sync.WaitGroup
	for i := range n {
		callers.Add(1)
		go func() {
			defer callers.Done()
			call(i)
		}()
	}
	callers.Wait()
}

// counting returns a client whose requests pass through before, and their number.
func counting(t *testing.T, before func(r *http.Request)) (*Client, *atomic.Int64) {
	requests := new(atomic.Int64)
	return clientOf(serve(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		before(r)
		answer := forward(r)
		maps.Copy(w.Header(), answer.Header())
		w.WriteHeader(answer.Code)
		io.Copy(w, answer.Body)
	})), requests
}

func TestGather_EachCallGetsItsOwnResult(t *testing.T) {
	// A node of 0.15.0 ignores the header.
	for _, before := range []func(*http.Request){func(*http.Request) {}, func(r *http.Request) { r.Header.Del("Sluice-Gathered") }} {
		c, _ := counting(t, before)
		key := newKey(t, KeyCreation{})
		together(300, func(i int) {
			check, cost := newCheck(int64(1000+i)), int64(i)
			check.Cost = &cost
			switch i % 30 {
			case 1:
				check.WindowSeconds = -1
			case 2:
				check.Window, check.WindowSeconds = "month", 0
			}
			got, err := c.Check(t.Context(), check)
			if p := new(*Problem); i%30 == 1 {
				equal(t, "the mistake", errors.As(err, p) && (*p).Errors[0].Field == "window_seconds", true)
				return
			}
			equal(t, "check", list{err, got.Allowed, got.Limit, got.Remaining, got.ResetAt.Before(time.Now().Add(-time.Minute))}, list{nil, true, check.Limit, int64(1000), false})
			verdict, err := c.Verify(t.Context(), KeyCheck{Credential: []string{key.Key, key.Key, "wrong"}[i%3]})
			equal(t, "verdict", list{err, verdict.Valid, verdict.KeyID == key.ID}, list{nil, i%3 < 2, i%3 < 2})
		})
	}
}

func TestGather_ExactlyTheLimitPassesInAFlood(t *testing.T) {
	c, requests := counting(t, func(*http.Request) {})
	prefix := rand.Text()
	var allowed atomic.Int64
	together(256, func(i int) {
		for n := range 40 {
			got := must(c.Check(t.Context(), LimitCheck{Key: prefix + string(rune('a'+(i+n)%20)), Limit: 100, WindowSeconds: 3600}))
			if got.Allowed {
				allowed.Add(1)
			} else if got.Code != "rate_limit_exceeded" || got.RetryAfter != (got.RetryAfterMs+999)/1000 || got.RetryAfter < 3000 {
				t.Errorf("got the refusal %+v", got)
			}
		}
	})
	equal(t, "allowed", allowed.Load(), 2000)
	equal(t, "fewer than a request for five calls", requests.Load() < 256*40/5, true)
}

func TestGather_ASlowCallDelaysNoOther(t *testing.T) {
	arrived, release := make(chan struct{}), make(chan struct{})
	c, _ := counting(t, func(r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "-many") {
			close(arrived)
			<-release
		}
	})
	slow := make(chan error)
	go func() {
		_, err := c.Check(t.Context(), newCheck(1))
		slow <- err
	}()
	<-arrived
	equal(t, "allowed meanwhile", must(c.Check(t.Context(), newCheck(1))).Allowed, true)
	close(release)
	equal(t, "the slow call", <-slow, nil)
}

func TestGather_ACallThatIsGivenUpIsNotSent(t *testing.T) {
	c, kept, givenUp := clientOf(dev.nodes...), newCheck(5), newCheck(5)
	ctx, cancel := context.WithCancel(t.Context())
	g := c.checks
	g.mu.Lock()
	b, at := g.join(ctx, (*gatheredCheck)(&givenUp), 1)
	g.join(t.Context(), (*gatheredCheck)(&kept), 1)
	g.timer.Stop()
	g.mu.Unlock()
	cancel()
	equal(t, "its error", g.leave(ctx, b, at), context.Canceled)
	g.ended(0)
	<-b.done
	equal(t, "remaining", list{must(c.Check(t.Context(), givenUp)).Remaining, must(c.Check(t.Context(), kept)).Remaining}, list{int64(4), int64(3)})
}

func TestGather_DeadlinesLeaveASilentNode(t *testing.T) {
	c := clientOf(serve(t, staySilent), dev.nodes[0])
	together(50, func(int) {
		eventually(func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			_, err := c.Check(ctx, newCheck(1))
			if err != nil && !errors.Is(err, ErrUnavailable) {
				t.Errorf("got %v, want ErrUnavailable", err)
			}
			return err
		})
	})
}

func TestAcquire_WorkersShareALimit(t *testing.T) {
	c, check := clientOf(dev.nodes...), LimitCheck{Key: rand.Text(), Limit: 10, WindowSeconds: 1, Algorithm: "token_bucket", Burst: 1}
	began := time.Now()
	passed := make([]time.Duration, 18)
	together(9, func(i int) {
		for n := range 2 {
			must(c.Acquire(t.Context(), check))
			passed[2*i+n] = time.Since(began)
		}
	})
	if last := slices.Max(passed); last < 1700*time.Millisecond {
		t.Errorf("18 calls passed in %v", last)
	}
}

func TestAcquire_FailsAtOnceIfWaitingCannotHelp(t *testing.T) {
	c, hourly := clientOf(dev.nodes...), newCheck(1)
	must(c.Acquire(t.Context(), hourly))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	for _, check := range []LimitCheck{hourly, newCheck(0), {Policy: "prepaid", Key: "nothing"}} {
		_, err := c.Acquire(ctx, check)
		equal(t, "refused", errors.Is(err, ErrRefused), true)
	}
	ctx, cancel = context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	_, err := c.Acquire(ctx, hourly)
	equal(t, "after the cancellation", err, context.Canceled)
}

func TestGiveBack_IsNeverRepeated(t *testing.T) {
	c, check := clientOf(dev.nodes...), newCheck(5)
	together(4, func(int) { must(c.Check(t.Context(), check)) })
	_, err := clientOf(serve(t, loseAnswer), dev.nodes[0]).Refund(t.Context(), check)
	equal(t, "not repeated", errors.Is(err, ErrNotRepeated), true)
	equal(t, "returned by the reset", must(c.Reset(t.Context(), check)).Returned, 3)
}

func TestCheck_AnOwnerSetsTheLimit(t *testing.T) {
	c, owner := clientOf(dev.nodes...), rand.Text()
	limit := func(owner string) int64 {
		return must(c.Check(t.Context(), LimitCheck{Policy: "exports", Key: rand.Text(), Owner: owner})).Limit
	}
	equal(t, "without a record", limit(owner), 2)
	must(c.UpdateOwner(t.Context(), owner, OwnerUpdate{Plan: Set("pro")}))
	equal(t, "with a plan, and without an owner", list{limit(owner), limit("")}, list{int64(20), int64(2)})
	dev.operate("owner", "set", dev.organization, owner, "--override", "exports=7")
	equal(t, "with an override", limit(owner), 7)
}
