package state

import "bytes"

// From level 5 on, labels may follow the subject in the name of a row of usage:
//
//	1, route, 1, tag, 1, '0' + quarter, '0' + measure, policy
//
// From level 6 on, 1 and '0' + the owner's day follow if that is not zero.
// A row whose labels are all zero has none of these bytes. Subjects and labels have no bytes 0 and 1.

const (
	// UsageLabelsLevel is the cluster's level from which usage has labels, a bound for each organization, and gaps.
	UsageLabelsLevel = Level5
	// OwnerDayLevel is the level from which rows have an [OwnerDay].
	OwnerDayLevel = Level6
	// UnstatedLevel is the level from which rows may have [MeasureUnstated]. Older versions would report their counts as requests.
	UnstatedLevel = Level8
	// MaxLabeledUsageName takes the place of MaxUsageName from that level on.
	MaxLabeledUsageName = 2048
	// UsageOther is the owner, subject, route or tag of a row that sums up what had no room. No real one has this value.
	UsageOther = "\x02"
)

// UsageMeasure says what the counts of a row mean. The values are on disk.
type UsageMeasure uint8

// Most requests cost one unit or none. They need no row for their units.
const (
	MeasureBoth     UsageMeasure = 0 // requests, and one unit for each that was admitted
	MeasureRequests UsageMeasure = 1 // only requests
	MeasureUnits    UsageMeasure = 2 // only units, which are the first count
	// MeasureUnstated repeats what other rows have of the requests whose answer stated no final cost. The first count is these
	// requests, and the second their units.
	MeasureUnstated UsageMeasure = 3
)

// ByPolicy reports whether each policy has separate rows of this measure, and so has the route's cost.
func (m UsageMeasure) ByPolicy() bool { return m == MeasureUnits || m == MeasureUnstated }

// OwnerDay says when, within a row's day of UTC, a day begins in the time zone of the row's owner. It is 1 plus the quarters of an
// hour until then, or 0 if the owner has no time zone. The row has it because the rules read no time zones.
type OwnerDay uint8

// Minute returns the minute of the day of UTC at which the owner's day begins. It is 0 for the zero value.
func (d OwnerDay) Minute() uint16 { return 15 * uint16(max(d, 1)-1) }

// HourStart returns when the owner's hour of a time has begun. Both are Unix seconds.
func (d OwnerDay) HourStart(at int64) int64 { return at - (at+86400-60*int64(d.Minute()))%3600 }

// UsageLabels tell the rows of one subject and day apart.
type UsageLabels[T string | []byte] struct {
	Route, Tag T
	Quarter    uint8 // the row's hours begin this many quarters of an hour after those of UTC
	Measure    UsageMeasure
	Policy     T // that charged the units; empty for the route's cost
	OwnerDay   OwnerDay
}

// Append appends the labels to a name that ends with its subject.
func (l *UsageLabels[T]) Append(name UsageName) UsageName {
	if len(l.Route) == 0 && len(l.Tag) == 0 && l.Quarter == 0 && l.Measure == MeasureBoth && l.OwnerDay == 0 {
		return name
	}
	name = append(append(name, 1), l.Route...)
	name = append(append(name, 1), l.Tag...)
	name = append(append(name, 1, '0'+l.Quarter, '0'+byte(l.Measure)), l.Policy...)
	if l.OwnerDay != 0 {
		name = append(name, 1, '0'+byte(l.OwnerDay))
	}
	return name
}

// Labels returns the labels of a whole name. They are zero if they are malformed.
func (n UsageName) Labels() (l UsageLabels[[]byte]) {
	_, rest, labeled := bytes.Cut(n[bytes.LastIndexByte(n, 0)+1:], []byte{1})
	if !labeled {
		return l
	}
	route, rest, _ := bytes.Cut(rest, []byte{1})
	tag, rest, _ := bytes.Cut(rest, []byte{1})
	if len(rest) < 2 {
		return l
	}
	l = UsageLabels[[]byte]{Route: route, Tag: tag, Quarter: rest[0] & 3, Measure: UsageMeasure(rest[1] - '0'), Policy: rest[2:]}
	if end := len(l.Policy) - 2; end >= 0 && l.Policy[end] == 1 {
		l.Policy, l.OwnerDay = l.Policy[:end], OwnerDay(l.Policy[end+1]-'0')
	}
	return l
}

// UsageRoom says how many rows an organization or a tenant has made on one day.
type UsageRoom struct {
	Rows   uint64 `cbor:"1,keyasint"` // a row with a long name counts as several
	Tagged uint64 `cbor:"2,keyasint"` // those of Rows that have a tag
	Summed bool   `cbor:"3,keyasint"` // some rows have UsageOther as their subject
}
