package policy

import (
	"time"

	"sluice/authapi/base/duration"
)

// WrongWindow is the problem of a field "window" that has neither a valid length nor a period of the calendar.
const WrongWindow = `must be whole seconds from "1s" to "31d", such as "1m", or the calendar's "day", "week", "month" or "year"`

// NoCalendarWindow is the problem of a field "window" that does not go with the other fields of a calendar window.
const NoCalendarWindow = `must be "day", "week", "month" or "year" if time_zone or anchor_day is given`

// WindowSeconds returns the length of a window such as "1m". ok is false if text is not a length that a limit can have.
func WindowSeconds(text []byte) (seconds int64, ok bool) {
	d, ok := duration.Window(text)
	seconds = int64(d / time.Second)
	return seconds, ok && d%time.Second == 0 && seconds >= 1 && seconds <= MaxWindow
}
