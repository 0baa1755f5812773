package config

import (
	"strings"
	"testing"

	"sluice/limiter"
)

func TestAddressSettings(t *testing.T) {
	t.Parallel()
	base := liveBase(t, "")
	for _, c := range []struct {
		text         string
		registration limiter.Rule
		prefix       int
	}{
		{"limits.anonymous.limit = 5", limiter.Rule{}, 64},
		{"limits.ipv6_prefix = 56", limiter.Rule{}, 56},
		{"limits.registration.limit = 0", limiter.Rule{Window: 60, Algorithm: limiter.SlidingWindow}, 64},
		{"[limits.registration]\nwindow = '1h'", limiter.Rule{Limit: 10, Window: 3600, Algorithm: limiter.SlidingWindow}, 64},
		{"limits.registration = { limit = 3, algorithm = 'token_bucket' }", limiter.Rule{Limit: 3, Window: 60, Algorithm: limiter.TokenBucket, Burst: 3}, 64},
	} {
		live, _ := documentOf(t, base, c.text)
		got, err := live.Config.apiLimits()
		if err != nil {
			t.Fatalf("%s: %v", c.text, err)
		}
		if got.Registration != c.registration {
			t.Errorf("%s: the limit of registrations is %+v, want %+v", c.text, got.Registration, c.registration)
		}
		if got.IPv6Prefix != c.prefix {
			t.Errorf("%s: the prefix is %d, want %d", c.text, got.IPv6Prefix, c.prefix)
		}
	}
	for _, text := range []string{"limits.ipv6_prefix = 0", "limits.ipv6_prefix = 31", "limits.ipv6_prefix = 129", "limits.registration.window = '0s'"} {
		key, _, _ := strings.Cut(text, " ")
		if _, err := base.WithSettings("applied", text); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s: got %v, want an error that names the setting", text, err)
		}
	}
}
