package meter

import (
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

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

// LastMidnight returns the minute of a day of UTC at which its last local day begins, or 0 if that has begun earlier.
func (z Zone) LastMidnight(day int64) uint16 {
	return uint16(max(z.DayStart((day+1)*86400-1)-day*86400, 0) / 60)
}

// cellOf returns when the cell begins that counts a request at this time. timeZone is the owner's, or "". No cell lies in two hours
// of the cluster or of the owner, so that reports are exact in both zones.
// If the zones differ by a fraction of an hour, each hour therefore has two cells, and the owner takes twice as many rows.
func (m *Meter) cellOf(at int64, timeZone string) (start int64, day state.OwnerDay) {
	start = m.zone.HourStart(at)
	if timeZone == "" {
		return start, 0
	}
	zone, err := NewZone(timeZone)
	if err != nil || zone == m.zone {
		return start, 0
	}
	start = max(start, zone.HourStart(at))
	return start, state.OwnerDay(1 + zone.LastMidnight(start/86400)/15)
}

// cellEnd returns when the cell of cellOf ends.
func (m *Meter) cellEnd(at int64, timeZone string) int64 {
	hour := m.zone.HourStart(at)
	if _, day := m.cellOf(at, timeZone); day != 0 {
		hour = min(hour, day.HourStart(at))
	}
	return hour + 3600
}
