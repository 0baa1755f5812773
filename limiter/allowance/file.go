package allowance

import (
	"encoding/binary"
	"sync/atomic"

	"sluice/limiter/quota"
)

// File is the memory in which a node counts. It must survive the end of the process. If it may have lost a write, as after a power
// cut, the node must start with an empty File that has a new ID.
type File struct {
	ID uint64 // random, and not 0
	// Pages is the memory that earlier processes have used. The length of a page is a multiple of SlotWords.
	Pages [][]uint64
	// Grow adds a page of zeros.
	Grow func() ([]uint64, error)
}

// SlotWords is the size of one quota's counts in a File.
const SlotWords = 8

// slot holds one quota's counts. The process can end between any two stores, so they are atomic and their order matters.
type slot [SlotWords]uint64

// The words of a slot. The quota's ID comes first. Its last word is 0 if the slot is free.
const (
	wordInUse      = 2
	wordAllowance  = 3 // the ID of the allowance that the next three words belong to
	wordSpent      = 4
	wordRefunded   = 5
	wordRefundPart = 6
	wordCarry      = 7
)

func (s *slot) get(word int) int64        { return int64(s[word]) }
func (s *slot) set(word int, value int64) { atomic.StoreUint64(&s[word], uint64(value)) }

// quota returns the ID of the slot's quota. It is zero if the slot is free.
func (s *slot) quota() (id quota.ID) {
	for i := range wordInUse + 1 {
		binary.LittleEndian.PutUint64(id[8*i:], s[i])
	}
	return id
}

// assign gives a free slot to a quota.
func (s *slot) assign(id quota.ID) {
	clear(s[:])
	s.name(id)
}

// name writes the ID of the slot's quota, which marks the slot as used.
func (s *slot) name(id quota.ID) {
	for i := range wordInUse + 1 {
		atomic.StoreUint64(&s[i], binary.LittleEndian.Uint64(id[8*i:]))
	}
}

// slotsOf divides a page into slots.
func slotsOf(page []uint64) (slots []*slot) {
	for ; len(page) >= SlotWords; page = page[SlotWords:] {
		slots = append(slots, (*slot)(page))
	}
	return slots
}
