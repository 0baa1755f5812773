package idempotency

import (
	"strings"
	"testing"
)

func TestParseIdempotencyKey(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{"a": "a", `"a"`: "a", `"a\"b\\c"`: `a"b\c`, " x y ": "x y", `"` + strings.Repeat("k", 255) + `"`: strings.Repeat("k", 255)} {
		if got, ok := parseKey(in); !ok || got != want {
			t.Errorf("ParseIdempotencyKey(%q) = %q, %v; want %q", in, got, ok, want)
		}
	}
	for _, in := range []string{"", `""`, `"`, "ä", "a\x00", `"a\"`, strings.Repeat("k", 256)} {
		if got, ok := parseKey(in); ok {
			t.Errorf("ParseIdempotencyKey(%q) = %q, want none", in, got)
		}
	}
}
