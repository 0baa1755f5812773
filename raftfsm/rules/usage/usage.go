// Package usage contains the rules that add, cap and prune usage, and that record its gaps.
//
// Start with [Add] and [Note]. Package rules calls them for each entry of the log. They read no clock and no time zone.
package usage

import (
	"math"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// These bounds are part of the rules.
const (
	usagePages = 32  // pages of usage that one entry reads
	usageMarks = 256 // marks that one PruneUsage looks at
)

var (
	// usageTable has separate pages for each day.
	usageTable = table{kind: record.UsagePage, group: 2, pageSize: 8 << 10, pages: usagePages}
	// keyUseTable has smaller pages, because the keys that are in use may be few and far apart.
	keyUseTable = table{kind: record.KeyUsePage, pageSize: 4 << 10, pages: 64}
)

// Add applies a state.AddUsage.
func Add(b *batch.Batch, c state.AddUsage) state.Result {
	if !batch.ValidID(c.Run) || !state.ValidUsage(c.Rows) {
		return batch.Refuse(state.CodeInvalid)
	}
	extent := batch.LoadOrZero[state.UsageExtent](b, record.AtUsageExtent)
	mark := batch.LoadOrZero[state.UsageMark](b, record.UsageMark.Key(c.Run))
	if c.MaxRows > 0 {
		c.Rows = firstRooms(c.Rows)
	}
	in := arriving(c.Rows, state.UsageCells.AppendSum)
	for in.more {
		// A node sends a batch again after a crash or a lost answer. The rows that were added must not be invoiced twice.
		// A dropped day takes no rows at all, because its marks may be gone too.
		dropped := in.Name.Day() < extent.DaysFrom
		if !dropped && !mark.Covers(c.Batch, in.Name) {
			break
		}
		in.take()
	}
	if !in.more {
		return state.Result{Count: in.taken}
	}
	if c.MaxRows > 0 {
		extent.Bytes += addBounded(b, in, c.MaxRows)
	} else {
		extent.Bytes += usageTable.add(b, in)
	}
	b.Store(record.UsageMark.Key(c.Run), state.UsageMark{Batch: c.Batch, Name: in.last, LastDay: max(mark.LastDay, in.last.Day())})
	b.Store(record.AtUsageExtent, extent)
	return state.Result{Count: in.taken}
}

// AddRows adds the few valid rows that another command carries. That command sees to it that they count only once.
func AddRows(b *batch.Batch, rows []byte, maxRows uint64) {
	extent := batch.LoadOrZero[state.UsageExtent](b, record.AtUsageExtent)
	in := arriving(rows, state.UsageCells.AppendSum)
	for in.more {
		switch {
		case in.Name.Day() < extent.DaysFrom:
			in.take()
		case maxRows > 0:
			extent.Bytes += addBounded(b, in, maxRows)
		default:
			extent.Bytes += usageTable.add(b, in)
		}
	}
	b.Store(record.AtUsageExtent, extent)
}

// AddKeyUses applies a state.AddKeyUses. It leaves the extent alone: no PruneUsage removes these pages.
func AddKeyUses(b *batch.Batch, c state.AddKeyUses) state.Result {
	if !batch.ValidID(c.Run) || !state.ValidKeyUses(c.Rows) {
		return batch.Refuse(state.CodeInvalid)
	}
	mark := batch.LoadOrZero[state.UsageMark](b, record.KeyUseMark(c.Run))
	in := arriving(c.Rows, func(sum, old, more state.UsageCells) state.UsageCells {
		tally := old.Tally()
		tally.Add(more.Tally(), b.At.Time)
		return sum.AppendTally(tally)
	})
	for in.more && mark.Covers(c.Batch, in.Name) {
		in.take()
	}
	if in.more {
		keyUseTable.add(b, in)
		today := uint16(min(b.At.Time/(24*60*60*1000), math.MaxUint16))
		b.Store(record.KeyUseMark(c.Run), state.UsageMark{Batch: c.Batch, Name: in.last, LastDay: max(mark.LastDay, today)})
	}
	return state.Result{Count: in.taken}
}

// Prune applies a state.PruneUsage.
func Prune(b *batch.Batch, c state.PruneUsage) state.Result {
	extent := batch.LoadOrZero[state.UsageExtent](b, record.AtUsageExtent)
	count := dropRooms(b, extent, c.DropBefore)
	if count == 0 {
		count = dropUsage(b, extent, c.DropBefore)
	}
	if count == 0 {
		count = foldUsage(b, extent, c.FoldBefore, c.Midnight)
	}
	if count == 0 {
		count = sumByOwner(b, extent, c.SumBefore)
	}
	if count > 0 {
		b.Store(record.AtUsageExtent, extent)
	}
	return state.Result{Count: count}
}

// dropUsage removes some pages of earlier days, and the marks that only those days needed.
func dropUsage(b *batch.Batch, extent *state.UsageExtent, before uint16) (count int) {
	for _, page := range b.Scan(record.UsagePage.Prefix(), nil, usagePages) {
		day := state.UsageName(page.Key[1:]).Day()
		if day >= before {
			break
		}
		extent.Bytes += usageTable.replace(b, page, nil)
		extent.DaysFrom = max(extent.DaysFrom, day+1)
		count++
	}
	if count == 0 {
		return 0
	}
	for _, mark := range b.Scan(record.UsageMark.Prefix(), nil, usageMarks) {
		if batch.LoadOrZero[state.UsageMark](b, mark.Key).LastDay < extent.DaysFrom {
			b.Delete(mark.Key)
		}
	}
	return count
}

// foldUsage sums up the hours in the next pages of earlier days.
func foldUsage(b *batch.Batch, extent *state.UsageExtent, before, midnight uint16) (count int) {
	var cell state.UsageCells
	for _, page := range b.Scan(record.UsagePage.Prefix(), record.UsagePage.Pair(string(extent.Folded), ""), usagePages) {
		day := state.UsageName(page.Key[1:]).Day()
		if day >= before {
			break
		}
		var folded state.UsageWriter
		for r := (state.UsageReader{Rest: page.Value}); r.Next(); {
			cell = appendFolded(cell[:0], r.Name, r.Cells, midnight)
			folded.Add(r.Name, cell)
		}
		extent.Bytes += usageTable.replace(b, page, folded.Rows)
		extent.Folded = page.Key[1:]
		extent.HoursFrom = day + 1
		count++
	}
	return count
}

// appendFolded appends the sums of a row's cells. A new sum begins at the cluster's midnight, and at the owner's. Each sum keeps the
// hour of its first cell.
func appendFolded(out state.UsageCells, name state.UsageName, cells state.UsageCells, midnight uint16) state.UsageCells {
	labels := name.Labels()
	ownersMidnight := labels.OwnerDay.Minute()
	if midnight == 0 && ownersMidnight == 0 {
		return out.Append(state.WholeDay, cells.Total())
	}
	for _, end := range [...]uint16{min(midnight, ownersMidnight), max(midnight, ownersMidnight), math.MaxUint16} {
		var part state.UsageCells
		part, cells = cutCells(cells, labels.Quarter, end)
		if len(part) > 0 {
			total := part.Total()
			firstHour, _ := part.Next()
			out = out.Append(firstHour, total)
		}
	}
	return out
}

// cutCells divides a row's cells into those that begin before a minute of the day, and the others. quarter is the row's label.
func cutCells(cells state.UsageCells, quarter uint8, minute uint16) (before, after state.UsageCells) {
	after = cells
	for len(after) > 0 {
		rest := after
		hour, _ := rest.Next()
		if 60*uint16(hour)+15*uint16(quarter) >= minute {
			break
		}
		after = rest
	}
	return cells[:len(cells)-len(after)], after
}
