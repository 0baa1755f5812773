package tomlfile_test

import (
	"testing"

	"sluice/node/base/tomlfile"
)

func TestDuration_Text(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"90s": "1m30s", "60m": "1h", "1h0m0s": "1h", "0s": "0s", "1500ms": "1.5s", "10m": "10m", "720h": "30d", "1h10m": "1h10m"} {
		var d tomlfile.Duration
		if err := d.UnmarshalText([]byte(text)); err != nil || d.String() != want {
			t.Errorf("%s: got %s, %v, want %s", text, d, err, want)
		}
	}
}

func TestParseWindow(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"90d": "90d", "1d": "24h", "1d12h": "36h", "0.5d": "12h", "-1d1h": "-25h", "hour": "1h", "minute": "1m", "second": "1s", "day": "day",
		"": "", "d": "", "1d1": "", "1d-1h": "", "1d1d": "", "1..d": "", "106752d": "", "1 d": "", "-9223372036854775808ns": "",
	} {
		if d, err := tomlfile.ParseWindow(text); (err == nil) != (want != "") || err == nil && d.String() != want {
			t.Errorf("%q: got %s, %v, want %q", text, d, err, want)
		}
	}
}
