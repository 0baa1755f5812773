// Package duration parses durations, so that files, flags and JSON have one syntax for them.
package duration

import (
	"regexp"
	"strings"
	"time"
)

var (
	withDays = regexp.MustCompile(`^(-?)([0-9.]{1,20})d([0-9].*)?$`)
	named    = map[string]time.Duration{"second": time.Second, "minute": time.Minute, "hour": time.Hour}
	units    = map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
)

// Parse is time.ParseDuration with the unit d for 24 hours, as in "90d" or "1d12h".
func Parse(text string) (d time.Duration, ok bool) {
	if m := withDays.FindStringSubmatch(text); m != nil {
		text = m[1] + strings.Repeat(m[2]+"h", 24) + m[3] // the library adds the parts exactly, and finds an overflow
	}
	d, err := time.ParseDuration(text)
	return d, err == nil
}

// Window reads the length of a limit's window: a duration, "second", "minute" or "hour". The check API calls it for each request,
// so it allocates nothing for a name or for a small number with one unit.
func Window(text []byte) (d time.Duration, ok bool) {
	if d, ok := named[string(text)]; ok {
		return d, true
	}
	const mostDigits = 5 // so many days do not overflow
	n, digits := int64(0), 0
	for ; digits < min(len(text), mostDigits) && text[digits] >= '0' && text[digits] <= '9'; digits++ {
		n = 10*n + int64(text[digits]-'0')
	}
	if unit, ok := units[string(text[digits:])]; ok && digits > 0 {
		return time.Duration(n) * unit, true
	}
	return Parse(string(text))
}
