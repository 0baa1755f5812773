package roster

import "bytes"

// SpendSummary tells when some nodes last spent from each token bucket. After a roster change, it proves which buckets are
// full. Durations are nanoseconds, relative to the moment at which the summary was made.
type SpendSummary struct {
	// Nodes lists the nodes whose spending the summary covers. The first node made the summary. In a single node's summary, the
	// others are nodes that have left.
	Nodes []string
	// Known is how far into the past the summary reaches.
	Known int64
	// Due is how long it takes until all buckets from which the nodes have spent are full again.
	Due int64
	// Taken is when the summary was made, in Unix milliseconds.
	Taken int64
	// Ages has one slot for each group of buckets, selected by the low bits of a bucket's tag. A slot holds the time since the
	// last spending from any bucket of the group, encoded by ageCode in package tokenbucket. The length is a power of two.
	Ages []byte

	// The remaining fields are set only in a summary of the whole cluster.

	At     int64  // when this node asked the others for their summaries, in monotonic nanoseconds
	Ended  int64  // when the last answer had arrived, in monotonic nanoseconds
	Roster uint64 // the log index of the roster that was in force
}

// Widen grows s.Ages to the given number of slots, which must be a power of two. Every bucket keeps its age.
func (s *SpendSummary) Widen(slots int) {
	if slots > len(s.Ages) {
		s.Ages = bytes.Repeat(s.Ages, slots/len(s.Ages))
	}
}

// Merge adds the nodes and the spending of other to s. Each slot keeps the more recent of the two ages.
func (s *SpendSummary) Merge(other *SpendSummary) {
	s.Nodes, s.Known, s.Due = append(s.Nodes, other.Nodes...), min(s.Known, other.Known), max(s.Due, other.Due)
	s.Widen(len(other.Ages))
	for i := range s.Ages {
		s.Ages[i] = min(s.Ages[i], other.Ages[i&(len(other.Ages)-1)])
	}
}
