package sluice

import (
	"context"
	"net/http"
	"strconv"
)

// This file sets the middleware's headers about limits and balances.

// shownLimit describes the limit that a response's headers show.
type shownLimit struct {
	remaining int64 // units
	requests  int64 // how many more requests those units admit
}

// shownKey is the context key of a shownLimit. Without one, each unit counts as a request.
type shownKey struct{}

// showCheck sets the headers for the result of a check. It returns the request for the next handler.
func showCheck(h http.Header, r *http.Request, a LimitAnswer) *http.Request {
	if !a.Balance {
		s := KeyStanding{Limit: a.Limit, Remaining: a.Remaining, RemainingRequests: a.RemainingRequests, ResetAt: a.ResetAt, RetryAfter: a.RetryAfter}
		return showLimit(h, r, s, !a.Allowed)
	}
	showBalance(h, a.Remaining)
	showWait(h, a.RetryAfter)
	return r
}

// showLimit sets the limit headers, and returns the request for the next handler. Of several limits on one request, the headers show the
// one that refused, or else the tightest.
func showLimit(h http.Header, r *http.Request, s KeyStanding, refused bool) *http.Request {
	limit := shownLimit{remaining: s.Remaining, requests: s.Remaining}
	if s.RemainingRequests != nil {
		limit.requests = *s.RemainingRequests
	}
	if !refused && showsTighter(h, r, limit.requests, s) {
		return r
	}
	h.Set("X-RateLimit-Limit", strconv.FormatInt(s.Limit, 10))
	h.Set("X-RateLimit-Remaining", strconv.FormatInt(s.Remaining, 10))
	h.Set("X-RateLimit-Reset", strconv.FormatInt(s.ResetAt.Unix(), 10))
	showWait(h, s.RetryAfter)
	if limit.requests == limit.remaining && r.Context().Value(shownKey{}) == nil {
		return r // the header says as much, and a copy of r would hide its Pattern from outer handlers
	}
	return r.WithContext(context.WithValue(r.Context(), shownKey{}, limit))
}

// showsTighter reports whether the headers already show a tighter limit than s, which admits this many more requests.
func showsTighter(h http.Header, r *http.Request, requests int64, s KeyStanding) bool {
	shown, ok := headerNumber(h, "X-RateLimit-Remaining")
	if !ok {
		return false
	}
	if earlier, ok := r.Context().Value(shownKey{}).(shownLimit); ok && earlier.remaining == shown {
		shown = earlier.requests
	}
	if shown == requests && s.RemainingRequests != nil {
		reset, _ := headerNumber(h, "X-RateLimit-Reset")
		return reset > s.ResetAt.Unix() // the client will have to wait for both
	}
	return shown < requests
}

// showBalance sets X-Balance-Remaining, unless that header shows a lower balance.
func showBalance(h http.Header, remaining int64) {
	if shown, ok := headerNumber(h, "X-Balance-Remaining"); !ok || remaining < shown {
		h.Set("X-Balance-Remaining", strconv.FormatInt(remaining, 10))
	}
}

func showWait(h http.Header, seconds int64) {
	if seconds > 0 {
		h.Set("Retry-After", strconv.FormatInt(seconds, 10))
	}
}

func headerNumber(h http.Header, name string) (n int64, ok bool) {
	n, err := strconv.ParseInt(h.Get(name), 10, 64)
	return n, err == nil
}
