package password

import (
	"strings"
	"testing"
)

func TestCheckPassword(t *testing.T) {
	t.Parallel()
	if n := countCommon(10); n < 10000 {
		t.Errorf("the list makes %d passwords, want 10,000 at least", n)
	}
	for _, p := range []string{goodPassword, "correct horse battery staple", "tr0ub4dor&3 x", "ünïcödé-ïs-fïne", "😀😀😀😀😀😀😀😀😀x", "alice-has-a-cat-at-home"} {
		if wrong := Problem(p, "alice", "alice@example.com"); wrong != "" {
			t.Errorf("%q: %s", p, wrong)
		}
	}
	for _, p := range []string{"short", "password12", "PASSWORD1234", "welcome2024!", "iloveyou123", "qwerty12345", "monkeymonkey1", "1234567890",
		"correcthorsebatterystaple", "alice1234567"[:10], "alicealicealice", "alice@example.com", "\xff\xfe\xfd\xfc\xfb\xfa\xf9\xf8\xf7\xf6"} {
		if Problem(p, "alice", "alice@example.com") == "" {
			t.Errorf("%q is accepted", p)
		}
	}
}

func TestProblem_RefusesTheMostCommon(t *testing.T) {
	t.Parallel()
	ranked := strings.Fields(commonRanked)
	if len(ranked) < 3000 {
		t.Errorf("the list has %d passwords", len(ranked))
	}
	for _, p := range append(ranked, "HarryPotter", "volleyball", "strawberry") {
		if got := Problem(p, "", ""); got != "is one of the most common passwords" {
			t.Errorf("%q: %q", p, got)
		}
	}
}

// countCommon counts the passwords of at least min characters that the list's rules make.
func countCommon(min int) int {
	sets, n := commonPasswords(), 0
	for w := range sets.words {
		for e := range sets.endings {
			if len(w)+len(e) >= min {
				n++
			}
			if 2*len(w)+len(e) >= min {
				n++
			}
		}
	}
	return n
}
