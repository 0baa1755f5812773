package shell

import (
	"time"

	"sluice/node/tomlfile"
)

// Moment reads the value of a flag that looks back: a time in RFC 3339, a date, or a duration before now. A date begins at
// midnight in UTC.
func Moment(flag, text string, now time.Time) (time.Time, error) {
	return parseTime(flag, text, now, -1)
}

// Expiry is [Moment] for a flag that looks ahead, so a duration begins now. It returns RFC 3339, or nil if text is nil.
func Expiry(flag string, text *string, now time.Time) (*string, error) {
	if text == nil {
		return nil, nil
	}
	at, err := parseTime(flag, *text, now.UTC().Truncate(time.Second), 1)
	return new(at.Format(time.RFC3339Nano)), err
}

func parseTime(flag, text string, now time.Time, direction time.Duration) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	if d, err := tomlfile.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(direction * d), nil
	}
	return time.Time{}, Usagef("%s: want a time as in 2026-01-31T12:00:00Z, a date as in 2026-01-31, or a duration as in 10m or 3d, not %q", flag, text)
}
