package meter

import (
	"iter"
	"math/bits"
)

// index finds the entries of one shard and batch by the hash of their subject. It is a hash table with linear probing, at most
// three quarters full. A map would need a list for each subject, and twice the memory. The zero value is empty.
type index struct {
	places []place // their number is 0 or a power of two
	used   int
}

// place holds 32 bits of a subject's hash above the offset of an entry. 0 is a free place.
type place uint64

func (p place) hash() uint32 { return uint32(p >> 32) }

// newIndex returns an index that has room for this many entries.
func newIndex(entries int) index {
	return index{places: make([]place, 1<<bits.Len(uint(entries+entries/3+1)))}
}

// find yields the offsets of the entries that have this hash.
func (x *index) find(hash uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		last := uint32(len(x.places) - 1)
		for i := hash & last; x.used > 0 && x.places[i] != 0; i = (i + 1) & last {
			if x.places[i].hash() == hash && !yield(uint32(x.places[i])) {
				return
			}
		}
	}
}

// add adds an entry. Until the index next grows, find yields it before the older entries of its subject.
func (x *index) add(hash, at uint32) {
	if x.used >= len(x.places)*3/4 {
		old := x.places
		*x = newIndex(max(len(old), 16))
		for _, p := range old {
			if p != 0 {
				x.put(p)
			}
		}
	}
	x.put(place(hash)<<32 | place(at))
}

// put stores p. The entries with its hash each move to the place of the next one, so that p comes first.
func (x *index) put(p place) {
	last := uint32(len(x.places) - 1)
	i := p.hash() & last
	for ; x.places[i] != 0; i = (i + 1) & last {
		if x.places[i].hash() == p.hash() {
			x.places[i], p = p, x.places[i]
		}
	}
	x.places[i] = p
	x.used++
}

// appendTo appends all entries to list.
func (x *index) appendTo(list []sortable) []sortable {
	for _, p := range x.places {
		if p != 0 {
			list = append(list, sortable{at: uint32(p)})
		}
	}
	return list
}
