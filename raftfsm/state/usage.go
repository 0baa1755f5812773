package state

import (
	"bytes"
	"encoding/binary"
)

// Usage is a table with one row for each day and credential, sorted by name. Commands and records hold runs of rows in one format:
//
//	name   day (2 bytes, big endian), organization, 0, owner, 0, id of the key or user, labels (command_usage.go)
//	row    bytes shared with the previous name, length of the rest, the rest, length of the cells, the cells
//	cell   a byte with the hour (bits 0-4) and the counts that are not zero (bits 5-7), then those counts
//
// Lengths and counts are unsigned varints. Cells are sorted by hour.

const (
	// MaxUsageName bounds the name of a row below [UsageLabelsLevel], in bytes.
	MaxUsageName = 1024
	// WholeDay is the hour of a cell whose hours were summed up.
	WholeDay = 24
	// maxUsageCount is where counts stop growing. JSON readers can hold it exactly.
	maxUsageCount = 1<<53 - 1
)

// Outcomes of a request: the indexes of UsageCounts. They are on disk.
const (
	UsageAdmitted = 0
	UsageRefused  = 1
	UsageFailed   = 2
)

// UsageCounts are numbers of requests by outcome.
type UsageCounts [3]uint64

// Add adds more to c.
func (c *UsageCounts) Add(more UsageCounts) {
	for i, n := range more {
		c[i] = min(c[i]+min(n, maxUsageCount), maxUsageCount)
	}
}

// UsageName is the name of a row, or the beginning of such names.
type UsageName []byte

// UsageDay returns the beginning of all names of a day.
func UsageDay(day uint16) UsageName { return binary.BigEndian.AppendUint16(nil, day) }

// Day returns the day of a name, counted from 1970-01-01 in UTC.
func (n UsageName) Day() uint16 { return binary.BigEndian.Uint16(n) }

// Parts returns the parts of a whole name. subject is the id of a key or a user. All are nil if the name is malformed.
func (n UsageName) Parts() (organization, owner, subject []byte) {
	rest := n[min(2, len(n)):]
	first, last := bytes.IndexByte(rest, 0), bytes.LastIndexByte(rest, 0)
	if first < 1 || first == last || rest[0] == 0xff { // 0xff is the bound of a day's last page
		return nil, nil, nil
	}
	subject, _, _ = bytes.Cut(rest[last+1:], []byte{1})
	return rest[:first], rest[first+1 : last], subject
}

// UsageCells are the encoded counts of one row.
type UsageCells []byte

// Append adds a cell whose hour is later than those of c.
func (c UsageCells) Append(hour uint8, counts UsageCounts) UsageCells {
	head := len(c)
	c = append(c, hour)
	for i, n := range counts {
		if n != 0 {
			c[head] |= 1 << (5 + i)
			c = binary.AppendUvarint(c, n)
		}
	}
	return c
}

// Next removes the first cell of c, which must not be empty, and returns it. The hour of a malformed cell is above WholeDay.
func (c *UsageCells) Next() (hour uint8, counts UsageCounts) {
	head, rest := (*c)[0], (*c)[1:]
	for i := range counts {
		if head&(1<<(5+i)) == 0 {
			continue
		}
		n, size := binary.Uvarint(rest)
		if size <= 0 || n > maxUsageCount {
			*c = nil
			return WholeDay + 1, UsageCounts{}
		}
		counts[i], rest = n, rest[size:]
	}
	*c = rest
	return head & 31, counts
}

// AppendSum appends the sum of a and b, hour by hour.
func (c UsageCells) AppendSum(a, b UsageCells) UsageCells {
	for len(a) > 0 && len(b) > 0 {
		if a[0]&31 > b[0]&31 {
			a, b = b, a
		}
		hour, counts := a.Next()
		if b[0]&31 == hour {
			_, more := b.Next()
			counts.Add(more)
		}
		c = c.Append(hour, counts)
	}
	return append(append(c, a...), b...)
}

// Total returns the sum of all cells.
func (c UsageCells) Total() (sum UsageCounts) {
	for len(c) > 0 {
		_, counts := c.Next()
		sum.Add(counts)
	}
	return sum
}

// UsageWriter encodes rows. The zero value is empty.
type UsageWriter struct {
	Rows []byte
	Last UsageName
}

// Add appends a row whose name sorts after Last. It copies both arguments.
func (w *UsageWriter) Add(name UsageName, cells UsageCells) {
	shared, most := 0, min(len(name), len(w.Last))
	for shared+8 <= most && [8]byte(name[shared:]) == [8]byte(w.Last[shared:]) {
		shared += 8
	}
	for shared < most && name[shared] == w.Last[shared] {
		shared++
	}
	rows := binary.AppendUvarint(w.Rows, uint64(shared))
	rows = append(binary.AppendUvarint(rows, uint64(len(name)-shared)), name[shared:]...)
	w.Rows = append(binary.AppendUvarint(rows, uint64(len(cells))), cells...)
	w.Last = append(w.Last[:shared], name[shared:]...)
}

// UsageReader decodes the rows in Rest. Name and Cells are valid until the next call of Next.
type UsageReader struct {
	Rest  []byte
	Name  UsageName
	Cells UsageCells
}

// Next reads a row and reports whether there was one. At a malformed row it returns false and leaves Rest as it is.
func (r *UsageReader) Next() bool {
	shared, size := binary.Uvarint(r.Rest)
	if size <= 0 || shared > uint64(len(r.Name)) {
		return false
	}
	suffix, rest := cutSized(r.Rest[size:])
	cells, rest := cutSized(rest)
	if len(cells) == 0 {
		return false
	}
	r.Name, r.Cells, r.Rest = append(r.Name[:shared], suffix...), cells, rest
	return true
}

// cutSized takes a length and that many bytes off data. Both results are nil if data is too short.
func cutSized(data []byte) (part, rest []byte) {
	n, size := binary.Uvarint(data)
	if size <= 0 || n > uint64(len(data)-size) {
		return nil, nil
	}
	return data[size : size+int(n)], data[size+int(n):]
}

// ValidUsage reports whether rows are well-formed and in order.
func ValidUsage(rows []byte) bool {
	var last []byte
	r := UsageReader{Rest: rows}
	for r.Next() {
		if organization, _, _ := r.Name.Parts(); organization == nil || len(r.Name) > MaxLabeledUsageName || bytes.Compare(last, r.Name) >= 0 {
			return false
		}
		last = append(last[:0], r.Name...)
		for earliest := uint8(0); len(r.Cells) > 0; {
			hour, _ := r.Cells.Next()
			if hour < earliest || hour > WholeDay {
				return false
			}
			earliest = hour + 1
		}
	}
	return len(r.Rest) == 0
}
