package sluice

import (
	"crypto/rand"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func limitBy(c *Client, check LimitCheck) func(http.Handler) http.Handler {
	return c.Limit(func(*http.Request) LimitCheck { return check }, LimitOptions{})
}

// A quota of 1,000 admits three requests that cost 300, so it is tighter than a limit of 20.
func TestHeaders_ShowTheLimitThatAdmitsTheFewestRequests(t *testing.T) {
	c := clientOf(dev.nodes...)
	quota := c.Authenticate(AuthOptions{Route: "reports"})
	for _, app := range []http.Handler{quota(limitBy(c, newCheck(20))(showCaller)), limitBy(c, newCheck(20))(quota(showCaller))} {
		_, h := get(serve(t, app.ServeHTTP), "X-API-Key", newKey(t, KeyCreation{Owner: rand.Text()}).Key)
		equal(t, "limit and remaining", list{h.Get("X-RateLimit-Limit"), h.Get("X-RateLimit-Remaining")}, list{"1000", "700"})
	}
}

func TestHeaders_OfAnyStackShowTheFewestRequests(t *testing.T) {
	random := mathrand.New(mathrand.NewPCG(1, 2))
	for range 2000 {
		h, r, requests := http.Header{}, httptest.NewRequest("GET", "/", nil), make([]int64, 1+random.IntN(4))
		for position := range requests {
			remaining := random.Int64N(8)
			requests[position] = remaining / (1 + random.Int64N(3))
			r = showLimit(h, r, KeyStanding{Limit: int64(position), Remaining: remaining, RemainingRequests: &requests[position]}, false)
		}
		if shown, _ := headerNumber(h, "X-RateLimit-Limit"); requests[shown] != slices.Min(requests) {
			t.Fatalf("of limits that admit %v requests, the headers show the one at %d", requests, shown)
		}
	}
}

func TestHeaders_ATieShowsTheLaterReset(t *testing.T) {
	c, cost := clientOf(dev.nodes...), int64(2)
	long, short := newCheck(1), LimitCheck{Key: rand.Text(), Limit: 2, Cost: &cost, WindowSeconds: 1}
	_, h := get(serve(t, limitBy(c, long)(limitBy(c, short)(showCaller)).ServeHTTP))
	equal(t, "limit", h.Get("X-RateLimit-Limit"), "1")
}

func TestLimit_ByABalance(t *testing.T) {
	c, check := clientOf(dev.nodes...), LimitCheck{Policy: "prepaid", Key: rand.Text()}
	id := must(c.CreateBalance(t.Context(), BalanceRequest{Policy: check.Policy, Key: check.Key})).ID
	must(c.CreateGrant(t.Context(), id, GrantRequest{Amount: 1, Reference: "pay_1"}))
	url := serve(t, limitBy(c, check)(showCaller).ServeHTTP)
	for _, want := range []list{{"200 by:", "", "0", ""}, {"402 insufficient_balance", "", "0", "false"}} {
		got, h := get(url)
		equal(t, "answer", list{got, h.Get("X-RateLimit-Limit"), h.Get("X-Balance-Remaining"), h.Get("X-Should-Retry")}, want)
	}
}
