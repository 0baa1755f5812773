package usage

import (
	"context"

	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

// span is the time that a report covers, and what the state can tell about it. Times are Unix seconds.
type span struct {
	since, until int64
	zones
	hourly int64 // earlier days of UTC have lost their hours
}

// zones say where days and hours begin.
type zones struct {
	zone    meter.Zone // of the report
	cluster meter.Zone // no cell lies in two of its days
	// ofOwner is true if the report is about one owner, who has or had a billing day or time zone. The owner's cells also end at
	// midnight in the zone that the owner had at their time. So only the cells tell whether a span is exact.
	ofOwner bool
}

// fit moves since and until to what the state can tell, and returns the gaps that this leaves.
func (q *query) fit(extent state.UsageExtent, now int64) (gaps []Gap) {
	q.hourly = int64(extent.HoursFrom) * daySeconds
	for _, bound := range []*int64{&q.since, &q.until} {
		rounded := q.round(*bound, now)
		if rounded < *bound && rounded <= now {
			gaps = append(gaps, Gap{formatTime(rounded), formatTime(*bound), gapRounded})
		}
		*bound = rounded
	}
	kept := int64(0) // from when the state has whole days, or hours if the report needs them
	if extent.DaysFrom > 0 {
		kept = q.zone.Midnight(q.zone.Day(int64(extent.DaysFrom)*daySeconds-1) + 1)
	}
	if q.by&byHour != 0 && q.hourly > 0 {
		kept = max(kept, q.zone.HourStart(q.hourly+hourSeconds-1))
	}
	if end := min(kept, q.until); q.since < end {
		gaps = append(gaps, Gap{formatTime(q.since), formatTime(end), gapDropped})
	}
	q.since = max(q.since, kept)
	q.until = max(q.until, q.since)
	return gaps
}

// round rounds a time down to the hour, or to the day if its hours are no longer kept.
func (q *query) round(at, now int64) int64 {
	hour := q.zone.HourStart(at)
	switch {
	case q.ofOwner && q.by&byHour == 0 && at%quarterSeconds == 0 && at+hourSeconds <= now:
		return at // it may be midnight in a previous zone of the owner, and its cells no longer grow
	case q.ofOwner, hour >= q.hourly:
		return hour
	}
	return q.zone.DayStart(at)
}

// cellStart returns when a cell of a row begins.
func cellStart(day int64, l *labels, hour uint8) int64 {
	return day*daySeconds + int64(hour%state.WholeDay)*hourSeconds + int64(l.Quarter)*quarterSeconds
}

// cellEnd returns when the cell ends that begins at start.
func (s *span) cellEnd(l *labels, start int64) int64 {
	day := start / daySeconds
	lastHour := start
	if start < s.hourly { // the cell is a sum of hours, which only a midnight or the end of the day of UTC cuts
		lastHour = cellStart(day, l, 23)
	}
	end := min(s.cluster.HourStart(lastHour)+hourSeconds, s.cluster.Midnight(s.cluster.Day(start)+1))
	if l.OwnerDay == 0 {
		return end
	}
	if midnight := day*daySeconds + int64(l.OwnerDay.Minute())*60; start < midnight {
		end = min(end, midnight)
	}
	return min(end, l.OwnerDay.HourStart(lastHour)+hourSeconds)
}

// countsAt returns the instant that decides the report and the group of the cell that begins at start. If a daily sum lies in two
// of the owner's days, it goes to the day that has most of its hours.
func (s *span) countsAt(l *labels, start int64) int64 {
	if !s.ofOwner || start >= s.hourly {
		return start
	}
	return (start + min(s.cellEnd(l, start), (start/daySeconds+1)*daySeconds)) / 2
}

// splits reports whether the report, or one of its days or hours, begins or ends within a cell.
func (q *query) splits(start, end int64) bool {
	overlaps := start < q.until && q.since < end
	if !overlaps {
		return false
	}
	return start < q.since || q.until < end || q.groupHour(start) != q.groupHour(end-1)
}

// splitCells returns the times of an owner's cells that the report would have to split.
func (q *query) splitCells(ctx context.Context, table Table) ([]state.UsageGap, error) {
	var found state.UsageCoverage
	seen := map[state.UsageGap]bool{}
	err := eachDay(table, q.since-hourSeconds, q.until, func(day int64) (bool, error) {
		if ctx.Err() != nil {
			return false, errTooLong()
		}
		if !q.splits(day*daySeconds, (day+1)*daySeconds+hourSeconds) { // a day's last cell can reach into the next day
			return true, nil
		}
		return true, q.eachRow(table, day, func(_ []byte, l *labels, cells state.UsageCells) {
			for len(cells) > 0 {
				hour, _ := cells.Next()
				start := cellStart(day, l, hour)
				end := q.cellEnd(l, start)
				gap := state.UsageGap{From: start * 1000, Until: end * 1000, Reason: gapRounded}
				if q.splits(start, end) && !seen[gap] {
					seen[gap] = true
					found.Add(gap)
				}
			}
		})
	})
	return found.Gaps, err
}
