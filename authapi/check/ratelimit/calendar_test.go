package ratelimit_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestCalendar_Check(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	e.Clock.Advance(time.Date(2040, 2, 10, 12, 0, 0, 0, time.UTC).Sub(e.Clock.Now()))
	for want, body := range map[string]object{
		"2040-03-01T00:00:00Z": {"window": "month"},
		"2040-02-28T15:00:00Z": {"window": "month", "time_zone": "Asia/Tokyo", "anchor_day": 31},
		"2041-01-01T00:00:00Z": {"window": "year", "algorithm": "fixed_window"},
	} {
		body["key"], body["limit"] = "k", 1
		if first, second := verdictOf(t, check(e, key, body)), verdictOf(t, check(e, key, body)); !first.allowed || second.allowed || second.reset != want {
			t.Errorf("%v: got %+v and %+v, want one request until %s", body, first, second, want)
		}
	}
	for field, body := range map[string]object{
		"window":         {"time_zone": "UTC"},
		"window_seconds": {"window": "day", "window_seconds": 60},
		"time_zone":      {"window": "day", "time_zone": "Berlin"},
		"anchor_day":     {"window": "week", "anchor_day": 8},
		"algorithm":      {"window": "day", "algorithm": "sliding_window"},
	} {
		body["key"], body["limit"] = "k", 1
		a := e.Send("POST", checkPath, key, body)
		if e.Want(a, 422, "invalid_input"); !strings.Contains(fmt.Sprint(a.Object(t)), "field:"+field+"]") {
			t.Errorf("%v: got %v, want %s named", body, a.Object(t), field)
		}
	}
}

func TestCheck_WindowAsInFiles(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	for window, seconds := range map[string]int{"10s": 10, "1m": 60, "minute": 60, "1m30s": 90, "0.5h": 1800, "0000060s": 60} {
		first := verdictOf(t, check(e, key, object{"key": window, "limit": 1, "window": window}))
		second := verdictOf(t, check(e, key, object{"key": window, "limit": 1, "window_seconds": seconds}))
		if !first.allowed || second.allowed {
			t.Errorf("%s: got %+v and %+v, want the counter of %d seconds", window, first, second, seconds)
		}
	}
	e.Want(e.Send("POST", checkPath, key, object{"key": "k", "limit": 1, "window": "1m", "algorithm": "token_bucket"}), 200, "")
	for _, window := range []string{"", "60", "m", "0s", "-1m", "1500ms", "32d", "999999999999d", "fortnight"} {
		if a := e.Send("POST", checkPath, key, object{"key": "k", "limit": 1, "window": window}); !e.Fields(a)["window"] {
			t.Errorf("%q: got %s, want window named", window, a.Body)
		}
	}
	e.Want(e.Send("POST", checkPath, key, object{"key": "k", "limit": 1, "window": "1m", "time_zone": "UTC"}), 422, "invalid_input")
}
