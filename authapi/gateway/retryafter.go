package gateway

import (
	"math"
	"net/http"
	"strconv"
	"time"
)

// This file reads from an upstream's refusal when the client may retry.

// invitesRetry reports whether a status can have a Retry-After.
func invitesRetry(status int) bool {
	return status == http.StatusRequestEntityTooLarge || status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
}

// resetHeaders are the usual names of an application's own reset, in canonical form.
var resetHeaders = [...]string{"X-Ratelimit-Reset", "Ratelimit-Reset", "X-Ratelimit-Retry-After", "X-Rate-Limit-Reset"}

// retryAt returns the time that an upstream's refusal names, or otherwise now, in Unix seconds.
func (r *proxy) retryAt(h *fields, now time.Time) int64 {
	if at, ok := parseRetryTime(h.get("Retry-After"), now); ok {
		return at
	}
	if r.isProvider() { // its reset describes the operator's account
		return now.Unix()
	}
	for _, name := range resetHeaders {
		if at, ok := parseRetryTime(h.get(name), now); ok {
			return at
		}
	}
	return now.Unix()
}

// A number's size shows its meaning. Nobody waits for 31 years.
const (
	minUnixSeconds = 1e9
	minUnixMillis  = 1e12
	maxUnixMillis  = 1e13
)

// parseRetryTime parses seconds to wait, a Unix time in seconds or milliseconds, or a date. The result is in Unix seconds, rounded up,
// and not before now.
func parseRetryTime(value []byte, now time.Time) (at int64, ok bool) {
	if len(value) == 0 {
		return 0, false
	}
	n, err := strconv.ParseFloat(string(value), 64)
	switch {
	case err != nil:
		date, err := http.ParseTime(string(value))
		return max(date.Unix(), now.Unix()), err == nil
	case math.IsNaN(n), n < 0, n >= maxUnixMillis:
		return 0, false
	case n >= minUnixMillis:
		n /= 1000
	case n < minUnixSeconds:
		n += float64(now.UnixMilli()) / 1000
	}
	return max(int64(math.Ceil(n)), now.Unix()), true
}
