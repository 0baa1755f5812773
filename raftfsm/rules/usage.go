package rules

import (
	"bytes"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// The rows of usage lie in pages, like the leaves of a B-tree. A record for each row would cost every node a read and a write for
// each active key, which is more than the key's check costs.

// These bounds are part of the rules, as those in rules.go are.
const (
	usagePageSize = 8 << 10 // a page with more bytes is split
	usagePages    = 32      // pages that one entry reads
	usageMarks    = 256     // marks that one PruneUsage looks at
)

func addUsage(b *Batch, c state.AddUsage) state.Result {
	if !validID(c.Run) || !state.ValidUsage(c.Rows) {
		return refuse(state.CodeInvalid)
	}
	extent, mark := loadOrZero[state.UsageExtent](b, record.AtUsageExtent), loadOrZero[state.UsageMark](b, record.UsageMark.Key(c.Run))
	in := arrivingRows{UsageReader: state.UsageReader{Rest: c.Rows}}
	in.more = in.Next()
	for in.more && (in.Name.Day() < extent.DaysFrom || c.Batch < mark.Batch || c.Batch == mark.Batch && bytes.Compare(in.Name, mark.Name) <= 0) {
		in.take()
	}
	if !in.more {
		return state.Result{Count: in.taken}
	}
	var merged state.UsageWriter
	for pages := 0; in.more && pages < usagePages; pages++ {
		day := record.UsagePage.Key(string(in.Name[:2]))
		page := pair{key: append(bytes.Clone(day), 0xff)}
		if found := b.scan(day, record.UsagePage.Key(string(in.Name)), 1); len(found) > 0 {
			page = found[0]
		}
		merged.Rows, merged.Last = merged.Rows[:0], merged.Last[:0]
		in.merge(&merged, page)
		replacePage(b, extent, page, merged.Rows)
	}
	b.store(record.UsageMark.Key(c.Run), state.UsageMark{Batch: c.Batch, Name: in.last, LastDay: max(mark.LastDay, in.last.Day())})
	b.store(record.AtUsageExtent, extent)
	return state.Result{Count: in.taken}
}

// arrivingRows are the rows of an AddUsage.
type arrivingRows struct {
	state.UsageReader
	more  bool // the reader stands at a row
	taken int
	last  state.UsageName // of the rows that are taken
}

func (in *arrivingRows) take() {
	in.last = append(in.last[:0], in.Name...)
	in.taken++
	in.more = in.Next()
}

// merge writes the rows of a page together with the arriving rows up to its bound.
func (in *arrivingRows) merge(out *state.UsageWriter, page pair) {
	old := state.UsageReader{Rest: page.value}
	var sum state.UsageCells
	more := old.Next()
	for ; in.more && bytes.Compare(in.Name, page.key[1:]) <= 0; in.take() {
		for ; more && bytes.Compare(old.Name, in.Name) < 0; more = old.Next() {
			out.Add(old.Name, old.Cells)
		}
		if !more || !bytes.Equal(old.Name, in.Name) {
			out.Add(in.Name, in.Cells)
			continue
		}
		sum = sum[:0].AppendSum(old.Cells, in.Cells)
		out.Add(in.Name, sum)
		more = old.Next()
	}
	if more {
		out.Add(old.Name, old.Cells)
		out.Rows = append(out.Rows, old.Rest...) // these rows follow the same name as before
	}
}

// replacePage stores a copy of rows in the place of a page, and splits them if they are too many. Without rows it removes the page.
func replacePage(b *Batch, extent *state.UsageExtent, page pair, rows []byte) {
	put := func(key, rows []byte) {
		extent.Bytes += int64(len(key) + len(rows))
		b.put(key, bytes.Clone(rows))
	}
	if page.value != nil {
		extent.Bytes -= int64(len(page.key) + len(page.value))
	}
	switch {
	case len(rows) == 0:
		b.delete(page.key)
	case len(rows) <= usagePageSize:
		put(page.key, rows)
	default:
		var part state.UsageWriter
		for r := (state.UsageReader{Rest: rows}); r.Next(); {
			part.Add(r.Name, r.Cells)
			if len(part.Rows) >= usagePageSize/2 && len(r.Rest) >= usagePageSize/4 {
				put(record.UsagePage.Key(string(part.Last)), part.Rows)
				part.Rows, part.Last = part.Rows[:0], part.Last[:0]
			}
		}
		put(page.key, part.Rows)
	}
}

func pruneUsage(b *Batch, c state.PruneUsage) state.Result {
	extent := loadOrZero[state.UsageExtent](b, record.AtUsageExtent)
	count := dropUsage(b, extent, c.DropBefore)
	if count == 0 {
		count = foldUsage(b, extent, c.FoldBefore)
	}
	if count > 0 {
		b.store(record.AtUsageExtent, extent)
	}
	return state.Result{Count: count}
}

// dropUsage removes some pages of earlier days, and the marks that only those days needed.
func dropUsage(b *Batch, extent *state.UsageExtent, before uint16) (count int) {
	for _, page := range b.scan(record.UsagePage.Prefix(), nil, usagePages) {
		day := state.UsageName(page.key[1:]).Day()
		if day >= before {
			break
		}
		replacePage(b, extent, page, nil)
		extent.DaysFrom = max(extent.DaysFrom, day+1)
		count++
	}
	if count == 0 {
		return 0
	}
	for _, mark := range b.scan(record.UsageMark.Prefix(), nil, usageMarks) {
		if loadOrZero[state.UsageMark](b, mark.key).LastDay < extent.DaysFrom {
			b.delete(mark.key)
		}
	}
	return count
}

// foldUsage sums up the hours in the next pages of earlier days.
func foldUsage(b *Batch, extent *state.UsageExtent, before uint16) (count int) {
	var cell state.UsageCells
	for _, page := range b.scan(record.UsagePage.Prefix(), record.UsagePage.Pair(string(extent.Folded), ""), usagePages) {
		day := state.UsageName(page.key[1:]).Day()
		if day >= before {
			break
		}
		var folded state.UsageWriter
		for r := (state.UsageReader{Rest: page.value}); r.Next(); {
			cell = cell[:0].Append(state.WholeDay, r.Cells.Total())
			folded.Add(r.Name, cell)
		}
		replacePage(b, extent, page, folded.Rows)
		extent.Folded, extent.HoursFrom = page.key[1:], day+1
		count++
	}
	return count
}

// loadOrZero is load that returns the zero value for a missing entity.
func loadOrZero[T any](b *Batch, key []byte) *T {
	if entity := load[T](b, key); entity != nil {
		return entity
	}
	return new(T)
}
