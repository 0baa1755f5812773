package usage

import (
	"bytes"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// table describes sorted rows that lie in pages, like the leaves of a B-tree. A record for each row would cost every node a read
// and a write for each active key, which is more than the key's check costs. Its bounds are part of the rules.
//
// A page's key ends with its bound: the greatest name that belongs into the page.
type table struct {
	kind     record.Kind
	group    int // rows share a page only if this many bytes of their names are equal
	pageSize int // a page with more bytes is split
	pages    int // how many pages one entry reads
}

// arrivingRows are the rows of a command.
type arrivingRows struct {
	state.UsageReader
	more  bool // the reader stands at a row
	taken int
	last  state.UsageName // of the rows that are taken

	add addCells
	sum state.UsageCells // a buffer for add
	// admit reports whether a row that the table lacks may follow the previous one. nil admits all.
	admit func(name, previous state.UsageName, cells state.UsageCells) bool
}

// addCells appends the sum of a stored row's cells and an arriving row's to sum. old is empty if no row has the name yet.
type addCells func(sum, old, more state.UsageCells) state.UsageCells

func arriving(rows []byte, add addCells) *arrivingRows {
	in := &arrivingRows{UsageReader: state.UsageReader{Rest: rows}, add: add}
	in.more = in.Next()
	return in
}

func (in *arrivingRows) take() {
	in.last = append(in.last[:0], in.Name...)
	in.taken++
	in.more = in.Next()
}

// add takes as many rows as one entry may, and returns by how many bytes the table has grown.
func (t table) add(b *batch.Batch, in *arrivingRows) (grown int64) {
	var merged state.UsageWriter
	// A scan costs several times as much as one more page in it. So scans get longer while the rows touch every page.
	var ahead []batch.Record
	length := 1 // of the next scan
	for pages := 0; in.more && pages < t.pages; pages++ {
		group := t.kind.Key(string(in.Name[:t.group]))
		key := t.kind.Key(string(in.Name))
		for len(ahead) > 0 && bytes.Compare(ahead[0].Key, key) < 0 { // no row touches this page
			ahead = ahead[1:]
			length = 1
		}
		if len(ahead) == 0 {
			ahead = b.Scan(group, key, min(length, t.pages-pages))
			length = min(4*length, 16)
		}
		page := batch.Record{Key: append(group, 0xff)} // a new last page of the group, if no page has a bound at or above key
		if len(ahead) > 0 {
			page = ahead[0]
			ahead = ahead[1:]
		}
		merged.Rows = slices.Grow(merged.Rows[:0], len(page.Value))
		merged.Last = merged.Last[:0]
		in.merge(&merged, page)
		grown += t.replace(b, page, merged.Rows)
	}
	return grown
}

// merge writes the rows of a page together with the arriving rows up to its bound.
func (in *arrivingRows) merge(out *state.UsageWriter, page batch.Record) {
	old := state.UsageReader{Rest: page.Value}
	more := old.Next()
	for ; in.more && bytes.Compare(in.Name, page.Key[1:]) <= 0; in.take() {
		for ; more && bytes.Compare(old.Name, in.Name) < 0; more = old.Next() {
			out.Add(old.Name, old.Cells)
		}
		var stored state.UsageCells
		if more && bytes.Equal(old.Name, in.Name) {
			stored = old.Cells // a part of the page, so it outlives Next
			more = old.Next()
		} else if in.admit != nil && !in.admit(in.Name, out.Last, in.Cells) {
			continue
		}
		in.sum = in.add(in.sum[:0], stored, in.Cells)
		out.Add(in.Name, in.sum)
	}
	if more {
		out.Add(old.Name, old.Cells)
		out.Rows = append(out.Rows, old.Rest...) // these rows follow the same name as before
	}
}

// replace stores a copy of rows in the place of a page, and splits them if they are too many. Without rows it removes the page.
// It returns by how many bytes the table has grown.
func (t table) replace(b *batch.Batch, page batch.Record, rows []byte) (grown int64) {
	put := func(key, rows []byte) {
		grown += int64(len(key) + len(rows))
		b.Put(key, bytes.Clone(rows))
	}
	if page.Value != nil {
		grown -= int64(len(page.Key) + len(page.Value))
	}
	switch {
	case len(rows) == 0:
		b.Delete(page.Key)
	case len(rows) <= t.pageSize:
		put(page.Key, rows)
	default:
		var part state.UsageWriter
		for r := (state.UsageReader{Rest: rows}); r.Next(); {
			part.Add(r.Name, r.Cells)
			if len(part.Rows) >= t.pageSize/2 && len(r.Rest) >= t.pageSize/4 {
				put(t.kind.Key(string(part.Last)), part.Rows)
				part.Rows = part.Rows[:0]
				part.Last = part.Last[:0]
			}
		}
		put(page.Key, part.Rows) // the last part keeps the page's bound
	}
	return grown
}
