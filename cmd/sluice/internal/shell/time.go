package shell

import (
	"fmt"
	"time"

	"sluice/node/base/tomlfile"
)

// Moment reads the value of a flag that looks back: a time in RFC 3339, a date, or a duration before now. A date begins at
// midnight in UTC. Moment prints a time that it has computed to standard error.
func Moment(env Env, flag, text string, now time.Time) (time.Time, error) {
	return parseTime(env, flag, text, now, -1)
}

// Expiry is [Moment] for a flag that looks ahead, so a duration begins now. It returns RFC 3339, or nil if text is nil.
func Expiry(env Env, flag string, text *string, now time.Time) (*string, error) {
	if text == nil {
		return nil, nil
	}
	at, err := parseTime(env, flag, *text, now.UTC().Truncate(time.Second), 1)
	return new(at.Format(time.RFC3339Nano)), err
}

func parseTime(env Env, flag, text string, now time.Time, direction time.Duration) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	at, err := time.Parse(time.DateOnly, text)
	if err != nil {
		d, err := tomlfile.ParseDuration(text)
		if err != nil || d < 0 {
			return time.Time{}, Usagef("%s: want a time as in 2026-01-31T12:00:00Z, a date as in 2026-01-31, or a duration as in 10m or 3d, not %q", flag, text)
		}
		at = now.Add(direction * d)
	}
	// People take 6m for six months, and a date for the end of their own day.
	fmt.Fprintf(env.Stderr, "sluice: %s %s is %s\n", flag, text, at.UTC().Format(time.RFC3339))
	return at, nil
}
