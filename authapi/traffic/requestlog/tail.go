package requestlog

import "slices"

// Tail reads each new record of a Log once, as a line of JSON. A Log can have one. It is not safe for concurrent use.
type Tail struct {
	log   *Log
	lines lineEncoder
	after [2]uint64 // the number of the last record that was read, for each half

	// Buffers.
	chunk, records []byte
	order          [][]byte
}

// Tail returns a Tail that begins after the newest record. node is the name in its lines.
func (l *Log) Tail(node string) *Tail {
	t := &Tail{log: l, lines: lineEncoder{node: []byte(node)}}
	t.Skip()
	return t
}

// Skip passes over all records that the Log has now.
func (t *Tail) Skip() {
	for half := range t.after {
		t.after[half] = t.log.halves[half].last.Load()
	}
}

// Filling receives a value when so many records have come that it is time to read them.
func (t *Tail) Filling() <-chan struct{} { return t.log.filling }

// AppendLines appends the records that were added since the last call, the oldest first. With onlyFailed, it skips those that have
// not failed. lost is the number of records that were replaced before it could read them.
func (t *Tail) AppendLines(b []byte, onlyFailed bool) (lines []byte, lost uint64) {
	t.records, t.order = t.records[:0], t.order[:0]
	for half := range t.after {
		ring := &t.log.halves[half]
		if onlyFailed && half != failed {
			t.after[half] = ring.last.Load()
			continue
		}
		result := ring.scan(t.after[half], &t.chunk, func(record []byte) { t.records = append(t.records, record...) })
		t.after[half], lost = result.last, lost+result.lost
	}
	for rest := t.records; len(rest) > 0; {
		var record []byte
		record, rest = cutRecord(rest)
		t.order = append(t.order, record)
	}
	slices.SortFunc(t.order, byEnd)
	var s stored
	for _, record := range t.order {
		s.decode(record)
		b = t.lines.append(b, &s)
	}
	return b, lost
}
