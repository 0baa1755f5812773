package shell

import (
	"io"
	"strings"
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
		at, err := Moment(Env{Stderr: io.Discard}, "--since", text, now)
		if (err == nil) != (want != "") || err == nil && at.Format(time.RFC3339) != want {
			t.Errorf("%q: %v, %v; want %q", text, at, err, want)
		}
	}
}

func TestExpiry_LooksAhead(t *testing.T) {
	t.Parallel()
	at, err := Expiry(Env{Stderr: io.Discard}, "--expires", new("30d"), time.Date(2026, 3, 4, 5, 6, 7, 8, time.UTC))
	if err != nil || *at != "2026-04-03T05:06:07Z" {
		t.Errorf("got %s, %v", *at, err)
	}
}

func TestExpiry_PrintsWhatItHasComputed(t *testing.T) {
	for text, want := range map[string]string{
		"6m":                   "sluice: --expires 6m is 2026-03-04T05:12:07Z\n",
		"2026-04-01":           "sluice: --expires 2026-04-01 is 2026-04-01T00:00:00Z\n",
		"2026-04-01T12:00:00Z": "",
	} {
		var said strings.Builder
		if _, err := Expiry(Env{Stderr: &said}, "--expires", &text, time.Date(2026, 3, 4, 5, 6, 7, 8, time.UTC)); err != nil || said.String() != want {
			t.Errorf("%s: got %q, %v, want %q", text, said.String(), err, want)
		}
	}
}
