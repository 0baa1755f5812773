package mailing_test

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"sluice/authapi/account/mailing"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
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

// A stranger uses up a recipient's limit as its window begins, which is the worst case for a sliding window. The real limiter must
// admit another mail while the last code is still valid.
func TestCodeLife_OutlastsTheLimit(t *testing.T) {
	set, err := policy.Compile(policy.DefaultLimits(), nil, policy.DefaultResources(), nil)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { // its clock begins at midnight
		limits := apitest.LimitsWithoutLog(t, time.Now)
		admit := func() error {
			return set.AdmitMail(set.MailAttempt(limits, nil, "reset", "vera@example.com"))
		}
		time.Sleep(10 * time.Second)
		for range 5 {
			if err := admit(); err != nil {
				t.Fatal(err)
			}
		}
		sent := time.Now()
		for admit() != nil && time.Since(sent) < mailing.CodeLife {
			time.Sleep(time.Minute)
		}
		if waited := time.Since(sent); waited < time.Hour || waited > mailing.CodeLife-10*time.Minute {
			t.Errorf("the limit withheld mail for %s, want an hour, and ten minutes left to use the code", waited)
		}
	})
}
