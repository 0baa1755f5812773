package authapi_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestCalendar_Check(t *testing.T) {
	t.Parallel()
	e, key := newChecks(t, nil)
	e.clock.Advance(time.Date(2040, 2, 10, 12, 0, 0, 0, time.UTC).Sub(e.clock.Now()))
	for want, body := range map[string]object{
		"2040-03-01T00:00:00Z": {"window": "month"},
		"2040-02-28T15:00:00Z": {"window": "month", "time_zone": "Asia/Tokyo", "anchor_day": 31},
		"2041-01-01T00:00:00Z": {"window": "year", "algorithm": "fixed_window"},
	} {
		body["key"], body["limit"] = "k", 1
		if first, second := verdictOf(t, e.check(key, body)), verdictOf(t, e.check(key, body)); !first.allowed || second.allowed || second.reset != want {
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
		a := e.send("POST", checkPath, key, body)
		if e.want(a, 422, "invalid_input"); !strings.Contains(fmt.Sprint(a.object(t)), "field:"+field+"]") {
			t.Errorf("%v: got %v, want %s named", body, a.object(t), field)
		}
	}
	e.cluster.SetLevel(3)
	e.want(e.send("POST", checkPath, key, object{"key": "k", "limit": 1, "window": "day"}), 422, "invalid_input")
}

func TestCalendar_KeyLimit(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	e.organization("org_1", "")
	e.join(p, "org_1", "owner")
	id, key := e.limitedKey(p.token, 1, 60)
	limit := object{"limit": 2, "window": "month", "time_zone": "Asia/Tokyo", "anchor_day": 5}
	patch := object{"rate_limit": limit}
	if got := e.send("PATCH", "/api/v1/api-keys/"+id, p.token, patch).object(t)["rate_limit"]; fmt.Sprint(got) != fmt.Sprint(limit) {
		t.Fatalf("got %v, want %v", got, limit)
	}
	e.cluster.SetLevel(3)
	e.want(e.send("PATCH", "/api/v1/api-keys/"+id, p.token, patch), 422, "invalid_input")
	e.cluster.SetLevel(4)
	for i, days := range []int{31, 29, 31, 30} {
		e.clock.Advance(time.Date(2040, time.Month(1+i), 4, 15, 0, 0, 0, time.UTC).Sub(e.clock.Now()))
		e.wantPass("a new month", key, 2)
		h, want := e.verify("X-API-Key", key).header, fmt.Sprint(days*86_400)
		if h.Get("X-RateLimit-Window") != want || !strings.HasPrefix(h.Get("RateLimit-Policy"), `"api_key";q=2;w=`+want+",") {
			t.Errorf("month %d: got %v, want a window of %s", 1+i, h, want)
		}
	}
}
