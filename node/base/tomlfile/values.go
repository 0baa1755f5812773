package tomlfile

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/base/duration"
	"sluice/raftfsm/base/textfile"
)

// Texts is a list of texts. A single text may be written without brackets.
type Texts []string

// Scalars is Texts that also takes whole numbers and truth values, as texts.
type Scalars []string

// Tables is a list of tables with any keys. A single table may be written without brackets.
type Tables []map[string]Scalars

// Lists is a table of lists. A list alone stands for the table that has it under the key "*".
type Lists map[string]Texts

const anyKey = "*"

// Document is a string type that holds a text in another format. The text may have several lines. If it is invalid, it is neither
// stored nor quoted, because it may be a secret.
type Document interface {
	// CheckText returns what is wrong with a text. The error must not quote it.
	CheckText(text string) error
}

// Duration is a time.Duration written as "1s", "15m" or "90d".
type Duration time.Duration

// The periods of the calendar. Only settings named "window" take them. They have no fixed length, so D is meaningless.
const (
	Day Duration = math.MinInt64 + iota
	Week
	Month
	Year
)

var periods = []string{"day", "week", "month", "year"}

// IsPeriod reports whether d is Day, Week, Month or Year.
func (d Duration) IsPeriod() bool { return d <= Year }

// D returns d as the standard library's type.
func (d Duration) D() time.Duration { return time.Duration(d) }

// String writes d without zero parts: "15m", not "15m0s". Two or more whole days are written as days.
func (d Duration) String() string {
	if d.IsPeriod() {
		return periods[d-Day]
	}
	if d.D() > fullDay && d.D()%fullDay == 0 {
		return fmt.Sprintf("%dd", int64(d.D()/fullDay))
	}
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// MarshalText returns the same text as String.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText reads what [ParseDuration] does.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := ParseDuration(string(text))
	if err == nil {
		*d = Duration(v)
	}
	return err
}

const fullDay = 24 * time.Hour

var errDuration = errors.New(`want a duration with its unit, as in "500ms", "1s", "15m", "12h" or "90d"`)

// ParseDuration reads every duration in files, variables and flags; see [duration.Parse].
func ParseDuration(text string) (time.Duration, error) {
	d, ok := duration.Parse(text)
	if !ok || Duration(d).IsPeriod() {
		return 0, errDuration
	}
	return d, nil
}

// ParseWindow reads the window of a limit: a duration, "second", "minute", "hour", or a period of the calendar.
func ParseWindow(text string) (Duration, error) {
	if i := slices.Index(periods, text); i >= 0 {
		return Day + Duration(i), nil
	}
	d, ok := duration.Window([]byte(text))
	if !ok || Duration(d).IsPeriod() {
		return 0, errDuration
	}
	return Duration(d), nil
}

// TextProblem returns why text is invalid for any setting, or "". A text must be UTF-8 without control characters or surrounding
// spaces. The message names only the offending character.
func TextProblem(text string) string {
	if !utf8.ValidString(text) {
		return "it is not UTF-8"
	}
	for _, r := range text {
		if unicode.IsControl(r) {
			return fmt.Sprintf("there is a control character (U+%04X) in it: take it out", r)
		}
	}
	first, _ := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	switch {
	case text == "":
	case unseen(first):
		return fmt.Sprintf("there is a space (U+%04X) at its beginning: take it out", first)
	case unseen(last):
		return fmt.Sprintf("there is a space (U+%04X) at its end: take it out", last)
	}
	return ""
}

func unseen(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// WordProblem is TextProblem for a text that is compared exactly by another system, such as a client id or a URL: it has
// no space, quote or look-alike of a plain character in it.
func WordProblem(text string) string {
	if problem := TextProblem(text); problem != "" {
		return problem
	}
	for _, r := range text {
		name := textfile.Lookalike(r)
		switch {
		case name != "":
			return fmt.Sprintf("U+%04X is %s", r, name)
		case strings.ContainsRune(" \"`<>\\", r):
			return fmt.Sprintf("there is %q in it: take it out", r)
		}
	}
	return ""
}
