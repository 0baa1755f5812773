package tomlfile_test

import (
	"testing"

	"sluice/node/tomlfile"
)

func TestDuration_Text(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"90s": "1m30s", "60m": "1h", "1h0m0s": "1h", "0s": "0s", "1500ms": "1.5s", "10m": "10m", "720h": "720h", "1h10m": "1h10m"} {
		var d tomlfile.Duration
		if err := d.UnmarshalText([]byte(text)); err != nil || d.String() != want {
			t.Errorf("%s: got %s, %v, want %s", text, d, err, want)
		}
	}
}
