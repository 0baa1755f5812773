package requestlog

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// A ring has 4 MiB, which is about 20,000 records. They are bytes, so the garbage collector does not read them, and they keep nothing
// of a request alive.
const (
	stripes    = 8
	chunks     = 32 // in a stripe
	chunkBytes = 16 << 10
)

// ring holds the latest encoded records, and numbers them from 1. Each record goes to a random stripe, so requests rarely wait for each
// other, and all stripes reach about equally far back.
type ring struct {
	last    atomic.Uint64 // the number of the newest record; it is raised only under the lock of that record's stripe
	stripes [stripes]stripe
}

// stripe fills its chunks in turn, and empties the oldest one when it needs room.
type stripe struct {
	mu          sync.Mutex
	current     int
	forgottenAt int64 // when the newest record ended that was replaced, in Unix nanoseconds
	chunks      [chunks]chunk
}

// chunk is whole records, one after another.
type chunk struct {
	records []byte
	last    uint64 // the number of the newest one
	ended   int64  // the latest end among them, in Unix nanoseconds
}

func (r *ring) init() {
	memory := make([]byte, stripes*chunks*chunkBytes)
	for i := range r.stripes {
		for j := range r.stripes[i].chunks {
			r.stripes[i].chunks[j].records, memory = memory[:0:chunkBytes], memory[chunkBytes:]
		}
	}
}

// add gives a record its number, and keeps a copy.
func (r *ring) add(record []byte) (number uint64) {
	s := &r.stripes[rand.Uint32()%stripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.chunks[s.current]
	if len(c.records)+len(record) > chunkBytes {
		s.current = (s.current + 1) % chunks
		c = &s.chunks[s.current]
		s.forgottenAt = max(s.forgottenAt, c.ended)
		*c = chunk{records: c.records[:0]}
	}
	c.last = r.last.Add(1)
	c.ended = max(c.ended, endOf(record))
	binary.LittleEndian.PutUint64(record[numberAt:], c.last)
	c.records = append(c.records, record...)
	return c.last
}

// scanned describes the range of numbers that a scan has covered.
type scanned struct {
	last        uint64 // where the range ends
	lost        uint64 // how many records of the range were replaced already
	forgottenAt int64  // as in stripe, for all stripes
}

// scan calls visit with each record whose number is above after, in no order. The record lies in buffer, and is valid only during the
// call. A request waits at most for the copy of one chunk.
func (r *ring) scan(after uint64, buffer *[]byte, visit func(record []byte)) scanned {
	// A record with a number up to last got it under its stripe's lock. So it is complete once the reader has had that lock.
	last := r.last.Load()
	after = min(after, last)
	result := scanned{last: last, lost: last - after}
	for i := range r.stripes {
		for j := range chunks {
			forgottenAt := r.stripes[i].copyChunk(j, after, buffer)
			result.forgottenAt = max(result.forgottenAt, forgottenAt)
			for rest := *buffer; len(rest) > 0; {
				var record []byte
				record, rest = cutRecord(rest)
				if number := numberOf(record); after < number && number <= last {
					result.lost--
					visit(record)
				}
			}
		}
	}
	return result
}

// copyChunk fills buffer with the i-th chunk, or empties it if the chunk has no number above after.
func (s *stripe) copyChunk(i int, after uint64, buffer *[]byte) (forgottenAt int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*buffer = (*buffer)[:0]
	if c := &s.chunks[i]; c.last > after {
		*buffer = append(*buffer, c.records...)
	}
	return s.forgottenAt
}

// byEnd orders encoded records by the time at which their requests ended.
func byEnd(a, b []byte) int {
	return cmp.Or(cmp.Compare(endOf(a), endOf(b)), cmp.Compare(numberOf(a), numberOf(b)))
}
