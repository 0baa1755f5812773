package webhook

import (
	"testing"
	"time"
)

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 1, 12, 0, 0, 5, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-1": 0, "60": time.Minute, "99999999999999999999999": longestRetryAfter,
		"Tue, 01 Jan 2030 12:02:00 GMT": 2 * time.Minute,
		"Tue, 01 Jan 2030 11:00:00 GMT": 0,
	} {
		if got := retryAfter(value, now); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}
