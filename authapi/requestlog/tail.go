package requestlog

import (
	"cmp"
	"slices"
)

// Tail reads each new record of a Log once, as a line of JSON. A Log can have one. It is not safe for concurrent use.
type Tail struct {
	log      *Log
	lines    lineEncoder
	readings [2]reading
	order    [][]byte // the encoded records of both readings
}

// Tail returns a Tail that begins after the newest record. node is the name in its lines.
func (l *Log) Tail(node string) *Tail {
	t := &Tail{log: l, lines: lineEncoder{node: []byte(node)}}
	t.Skip()
	return t
}

// Skip passes over all records that the Log has now.
func (t *Tail) Skip() {
	for half := range t.readings {
		t.readings[half].last = t.log.halves[half].last.Load()
	}
}

// Filling receives a value when so many records have come that it is time to read them.
func (t *Tail) Filling() <-chan struct{} { return t.log.filling }

// AppendLines appends the records that were added since the last call, the oldest first. With onlyFailed, it skips those with a status
// below 400. lost is the number of records that were replaced before it could read them.
func (t *Tail) AppendLines(b []byte, onlyFailed bool) (lines []byte, lost uint64) {
	t.order = t.order[:0]
	for half := range t.readings {
		r, ring := &t.readings[half], &t.log.halves[half]
		if onlyFailed && half != failed {
			r.last = ring.last.Load()
			continue
		}
		ring.read(r, r.last)
		lost += r.lost
		for rest := r.records; len(rest) > 0; {
			var record []byte
			record, rest = cutRecord(rest)
			t.order = append(t.order, record)
		}
	}
	slices.SortFunc(t.order, func(a, b []byte) int {
		return cmp.Or(cmp.Compare(endOf(a), endOf(b)), cmp.Compare(numberOf(a), numberOf(b)))
	})
	var s stored
	for _, record := range t.order {
		s.decode(record)
		b = t.lines.append(b, &s)
	}
	return b, lost
}
