package shell

import (
	"testing"
	"time"
)

func TestMoment(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	for text, want := range map[string]string{
		"10m": "2026-03-04T04:56:07Z", "1h30m": "2026-03-04T03:36:07Z", "3d": "2026-03-01T05:06:07Z", "2026-01-02T03:04:05Z": "2026-01-02T03:04:05Z",
		"2026-01-02": "2026-01-02T00:00:00Z", "1d1h": "2026-03-03T04:06:07Z", "2026-02-30": "",
		"yesterday": "", "-1h": "", "d": "", "-1d": "", "10": "", "": "",
	} {
		at, err := Moment("--since", text, now)
		if (err == nil) != (want != "") || err == nil && at.Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v; want %q", text, at, err, want)
		}
	}
}

func TestExpiry_LooksAhead(t *testing.T) {
	t.Parallel()
	at, err := Expiry("--expires", new("30d"), time.Date(2026, 3, 4, 5, 6, 7, 8, time.UTC))
	if err != nil || *at != "2026-04-03T05:06:07Z" {
		t.Errorf("got %s, %v", *at, err)
	}
}
