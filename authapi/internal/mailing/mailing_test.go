package mailing_test

import (
	"math/rand/v2"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/internal/mailing"
	"sluice/authapi/policy"
	"sluice/limiter"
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

// Strangers ask for mails at random times. Whenever the real limiter withholds one, the last code that it let through is still valid.
func TestCodeLife_OutlastsTheLimit(t *testing.T) {
	set, err := policy.Compile(authapi.DefaultLimits(), nil, policy.DefaultResources(), nil)
	if err != nil {
		t.Fatal(err)
	}
	clock := authtest.NewClock(apitest.Epoch)
	limits := apitest.LimitsWithoutLog(t, clock.Now)
	limits.SetState(limiter.State{HorizonMillis: apitest.Epoch.AddDate(1, 0, 0).UnixMilli(), Rosters: []limiter.Roster{{Index: 1, Nodes: []string{"a"}}}})
	random := rand.New(rand.NewPCG(1, 0))
	var sent time.Time
	var longest time.Duration
	for i := range 2000 {
		clock.Advance(time.Duration(random.Int64N(int64(2 * time.Hour))))
		for range 1 + random.IntN(7) {
			client := netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})
			if set.AdmitMail(set.MailAttempt(limits, client, "reset", "vera@example.com")) == nil {
				sent = clock.Now()
			}
			longest = max(longest, clock.Now().Sub(sent))
		}
	}
	if longest <= time.Hour || longest > mailing.CodeLife-time.Minute {
		t.Errorf("a mail was withheld up to %s after the last one; want more than an hour, and a minute less than CodeLife", longest)
	}
}
