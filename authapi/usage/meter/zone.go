package meter

import "sluice/limiter/calendar"

// Zone says where days and hours begin. Times are Unix seconds. The zero value is UTC.
type Zone struct{ days calendar.Window }

// NewZone returns the zone with an IANA name. "" is UTC.
func NewZone(name string) (Zone, *calendar.Error) {
	days, err := calendar.New("day", name, 0)
	if err != nil || days.TimeZone() == "" {
		return Zone{}, err
	}
	return Zone{days}, nil
}

// String returns the zone's name.
func (z Zone) String() string {
	if z.days == 0 {
		return "UTC"
	}
	return z.days.TimeZone()
}

// Day returns the local date of a time, in days since 1970-01-01.
func (z Zone) Day(at int64) int64 {
	if z.days == 0 {
		return at / 86400
	}
	return z.days.At(at)
}

// Midnight returns when a day begins.
func (z Zone) Midnight(day int64) int64 {
	if z.days == 0 {
		return day * 86400
	}
	return max(z.days.Begin(day), 0)
}

// DayStart returns when the day of a time has begun.
func (z Zone) DayStart(at int64) int64 { return z.Midnight(z.Day(at)) }

// HourStart returns when the hour of a time has begun. Hours are counted from midnight, so no hour lies in two days.
func (z Zone) HourStart(at int64) int64 { return at - (at-z.DayStart(at))%3600 }
