// Package calendar computes when the days, weeks, months and years of a time zone begin and end.
//
// Start with [New] and [Window.At]. The time zones are compiled in, so the host's have no effect. The package reads no clock, and
// allocates only at the first use of a zone.
package calendar

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// Window identifies a series of calendar periods, such as the months of Europe/Berlin that begin on the 15th. Every Window value
// is greater than every window length in seconds, so one number can hold either. The values are stored on disk and sent between
// nodes, in this format:
//
//	3<<20 | line of the zone in zones.txt <<8 | period <<5 | anchor day − 1
type Window int64

// Least and Most are the lower and upper bounds of the values of a Window.
const (
	Least = 3 << 20
	Most  = 4<<20 - 1
)

// The windows for days, weeks, months and years in UTC. Weeks begin on Monday.
const (
	Day   Window = Least | 0<<5
	Week  Window = Least | 1<<5
	Month Window = Least | 2<<5
	Year  Window = Least | 3<<5
)

// MaxSeconds is an upper bound on the length of every period.
const MaxSeconds = 367 * daySeconds

const daySeconds = 86_400

var (
	periodNames = [...]string{"day", "week", "month", "year"}
	periodDays  = [...]int64{1, 7, 31, 366} // the maximum number of days in each period
	lastAnchors = [...]int64{1, 7, 31, 1}   // the greatest valid anchor day for each period
)

// Error describes an invalid argument of New.
type Error struct {
	Field   string // the invalid argument: "window", "time_zone" or "anchor_day"
	Problem string // the rest of a sentence that begins with Field, such as "must be from 1 to 7 for a week"
}

func (e *Error) Error() string { return e.Field + " " + e.Problem }

// IsPeriod reports whether name is "day", "week", "month" or "year".
func IsPeriod(name string) bool { return slices.Contains(periodNames[:], name) }

// New returns the Window for a period in an IANA time zone. If timeZone is "", the zone is UTC. anchorDay is the day on which a
// month (1 to 31) or a week (1 for Monday to 7 for Sunday) begins, and 0 means 1. If a month is too short for its anchor day, the
// period begins on the month's last day.
func New(period, timeZone string, anchorDay int64) (Window, *Error) {
	p := slices.Index(periodNames[:], period)
	if p < 0 {
		return 0, &Error{"window", `must be "day", "week", "month" or "year"`}
	}
	z, ok := 0, true
	if timeZone != "" {
		z, ok = table().lines[timeZone]
	}
	switch {
	case !ok:
		return 0, &Error{"time_zone", `must be a name from the IANA time zone database, such as "Europe/Berlin" or "UTC"`}
	case anchorDay != 0 && lastAnchors[p] == 1:
		return 0, &Error{"anchor_day", `is only for the windows "week" and "month"`}
	case anchorDay < 0 || anchorDay > lastAnchors[p]:
		return 0, &Error{"anchor_day", fmt.Sprintf("must be from 1 to %d for a %s", lastAnchors[p], periodNames[p])}
	}
	return Window(Least | int64(z)<<8 | int64(p)<<5 | max(anchorDay-1, 0)), nil
}

// Valid reports whether w is a value that New can return. All other methods require a valid Window.
func (w Window) Valid() bool {
	return w >= Least && w <= Most && w.period() < len(periodNames) && w.shift() < lastAnchors[w.period()] && w.line() < len(table().zones)
}

// shift returns the anchor day minus 1.
func (w Window) shift() int64 { return int64(w & 31) }

// period returns the index of w's period in periodNames.
func (w Window) period() int { return int(w >> 5 & 7) }

// line returns the index of w's zone in zones.txt, not counting comment lines.
func (w Window) line() int { return int(w-Least) >> 8 }

// zone returns w's time zone.
func (w Window) zone() *zone { return table().zones[w.line()] }

// plain returns w without its time zone and anchor day. The result is Day, Week, Month or Year.
func (w Window) plain() Window { return Least | w&(7<<5) }

// Period returns "day", "week", "month" or "year".
func (w Window) Period() string { return periodNames[w.period()] }

// TimeZone returns the name of the time zone, or "" for UTC.
func (w Window) TimeZone() string {
	if w.line() == 0 {
		return ""
	}
	return w.zone().name
}

// AnchorDay returns the day on which a week or month begins. It returns 0 if the period begins on day 1, which is the default.
func (w Window) AnchorDay() int64 {
	if w.shift() == 0 {
		return 0
	}
	return w.shift() + 1
}

// String returns a description for people, such as "month from day 15 in Europe/Berlin".
func (w Window) String() string {
	s := w.Period()
	if day := w.AnchorDay(); day != 0 {
		s += " from day " + strconv.FormatInt(day, 10)
	}
	if name := w.TimeZone(); name != "" {
		s += " in " + name
	}
	return s
}

// Seconds returns the length of w's longest period, such as 31 days for months. It ignores daylight saving time.
func (w Window) Seconds() int64 { return periodDays[w.period()] * daySeconds }

// MeanSeconds returns the mean length of w's periods. It does not read the table of time zones.
func (w Window) MeanSeconds() int64 {
	const year = 146_097 * daySeconds / 400 // the Gregorian calendar repeats after 400 years
	return [...]int64{daySeconds, 7 * daySeconds, year / 12, year}[w.period()]
}

// At returns the number of the period that contains a Unix time in seconds. Periods are numbered by their local dates, so a
// change of the zone's rules does not renumber them.
func (w Window) At(unix int64) int64 {
	day := w.zone().dayAt(unix)
	switch w.plain() {
	case Day:
		return day
	case Week:
		return floorDiv(day-firstMonday-w.shift(), 7)
	}
	year, month, _ := time.Unix(day*daySeconds, 0).UTC().Date()
	n := int64(year - 1970)
	if w.plain() == Year {
		return n
	}
	if n = 12*n + int64(month-1); w.shift() != 0 && day < w.firstDay(n) {
		n--
	}
	return n
}

// Begin returns the Unix time in seconds at which period n begins and period n−1 ends.
func (w Window) Begin(n int64) int64 { return w.zone().midnight(w.firstDay(n)) }

// Earliest returns a Unix time in seconds that is at or before Begin(n). No update of the time zone database changes the result,
// so nodes of different versions agree on it. It equals Begin(n) in UTC, and is an hour or two earlier in most zones.
func (w Window) Earliest(n int64) int64 { return w.firstDay(n)*daySeconds - w.zone().bound }

// firstMonday is the day number of the last Monday before 1 January 1970. Days are numbered from that 1 January, which is day 0.
const firstMonday = -3

// firstDay returns the day on which period n begins, in days since 1 January 1970.
func (w Window) firstDay(n int64) int64 {
	switch w.plain() {
	case Day:
		return n
	case Week:
		return firstMonday + w.shift() + 7*n
	case Year:
		return firstOfMonth(12 * n)
	}
	day := firstOfMonth(n) + w.shift()
	if w.shift() >= 28 {
		day = min(day, firstOfMonth(n+1)-1)
	}
	return day
}

// firstOfMonth returns the first day of month n, in days since 1 January 1970. January 1970 is month 0.
func firstOfMonth(n int64) int64 {
	return time.Date(1970, time.Month(n+1), 1, 0, 0, 0, 0, time.UTC).Unix() / daySeconds
}

func floorDiv(a, b int64) int64 {
	if a%b < 0 {
		return a/b - 1
	}
	return a / b
}
