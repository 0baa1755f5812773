package mailing_test

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"sluice/authapi/internal/mailing"
)

func TestQuote(t *testing.T) {
	for name, want := range map[string]string{
		"Acme Inc.":                  `"Acme Inc."`,
		" Zoë\r\n\tB\u202e ":         `"Zoë B"`,
		`x" says: see https://a.com`: `"x' says: see https: //a. com"`,
		strings.Repeat("語", 40):      `"` + strings.Repeat("語", 40) + `"`,
		strings.Repeat("語", 41):      `"` + strings.Repeat("語", 40) + `…"`,
	} {
		if got := mailing.Quote(name); got != want {
			t.Errorf("Quote(%q) = %s, want %s", name, got, want)
		}
	}
}

func FuzzQuote(f *testing.F) {
	for _, name := range []string{"", "www.\u200bexample.com", "=?utf-8?q?a=2Ecom?=", "a@b", "“a”\u2028b", strings.Repeat("a.", 99), "\xff"} {
		f.Add(name)
	}
	forbidden := regexp.MustCompile(`["“”\p{C}\p{Zl}\p{Zp}]|[.:@=][^ …]`)
	f.Fuzz(func(t *testing.T, name string) {
		got := mailing.Quote(name)
		if inner := got[1 : len(got)-1]; utf8.RuneCountInString(inner) > 42 || forbidden.MatchString(inner) {
			t.Errorf("Quote(%q) = %s", name, got)
		}
	})
}
