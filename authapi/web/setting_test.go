package web_test

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"sluice/authapi/base/duration"
	"sluice/authapi/web"
)

func TestSetting_DurationsCanBeReadAgain(t *testing.T) {
	for d := time.Duration(0); d < 3*time.Hour; d += 2500 * time.Millisecond {
		text := strings.Trim(strings.TrimPrefix(string(web.NewSetting("a", d)), "a = "), `"`)
		if got, ok := duration.Parse(text); !ok || got != d {
			t.Fatalf("%v is written as %q", d, text)
		}
	}
}

func TestSetting_IsBounded(t *testing.T) {
	got := string(web.NewSetting("a", strings.Repeat("é", 5000)))
	if len(got) > 256 || !utf8.ValidString(got) {
		t.Errorf("got %q", got)
	}
}
