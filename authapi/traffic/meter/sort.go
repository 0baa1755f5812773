package meter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"sluice/raftfsm/state"
)

// sortable is an entry with 8 bytes of the name of its row.
type sortable struct {
	part     uint64
	at       uint32
	from, to uint16 // where the name of the row lies in the entry's name
}

func (j *journal) rowName(item sortable) []byte { return j.entry(item.at).name()[item.from:item.to] }

// sorted returns the entries of a closed batch in the order of their rows of usage.
func (j *journal) sorted(b batch) []sortable {
	list := make([]sortable, 0, b.entries)
	j.eachEntry(b, func(at uint32, e entry) {
		if e.counts() != (state.UsageCounts{}) { // an entry may hold only uses
			list = append(list, sortable{at: at, to: uint16(e.length())})
		}
	})
	j.sort(list, 0)
	return list
}

// sort sorts entries by the names of their rows, whose first skip bytes are equal. It takes 8 bytes at a time, because comparing
// whole names would miss the processor's cache at every step.
func (j *journal) sort(list []sortable, skip int) {
	if len(list) <= 16 {
		slices.SortFunc(list, j.compare)
		return
	}
	longest := 0
	for i := range list {
		var part [8]byte
		name := j.rowName(list[i])
		copy(part[:], name[min(skip, len(name)):])
		list[i].part = binary.BigEndian.Uint64(part[:])
		longest = max(longest, len(name))
	}
	if longest <= skip {
		slices.SortFunc(list, j.compare)
		return
	}
	slices.SortFunc(list, func(a, b sortable) int { return cmp.Compare(a.part, b.part) })
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].part == list[0].part {
			n++
		}
		if n > 1 {
			j.sort(list[:n], skip+8)
		}
		list = list[n:]
	}
}

func (j *journal) compare(a, b sortable) int { return bytes.Compare(j.rowName(a), j.rowName(b)) }
