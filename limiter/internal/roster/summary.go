package roster

import "bytes"

// SpendSummary records when a set of nodes last spent from each token bucket. After a roster change, it proves which buckets have
// been idle long enough to be full. Durations are nanoseconds, relative to the moment at which the summary was made.
type SpendSummary struct {
	// Nodes holds the IDs of the nodes that the summary covers, starting with its author. In a single node's summary, any further
	// IDs belong to removed nodes.
	Nodes []string
	// Known is how far into the past the summary reaches.
	Known int64
	// Due is the time that the nodes' buckets need until all are full again.
	Due int64
	// Taken is when the summary was made, in Unix milliseconds.
	Taken int64
	// Ages holds one byte for each group of buckets. The byte encodes the time since the group's last spending (see ageCode in
	// package tokenbucket). A bucket's group is its hash (mapped.TokenTag) modulo len(Ages), which is a power of two.
	Ages []byte

	// The remaining fields are set only in a summary of the whole cluster.

	At     int64  // when this node asked the others for their summaries, in monotonic nanoseconds
	Ended  int64  // when the last answer had arrived, in monotonic nanoseconds
	Roster uint64 // the log index of the roster that was in force
}

// Widen grows s.Ages to the given length, which must be a power of two. It repeats the old contents, so that every bucket still
// finds the same age at its new index.
func (s *SpendSummary) Widen(slots int) {
	if slots > len(s.Ages) {
		s.Ages = bytes.Repeat(s.Ages, slots/len(s.Ages))
	}
}

// Merge adds the nodes and the spending of another summary to s. Each element of s.Ages keeps the smaller of the two ages, which
// stands for the more recent spending.
func (s *SpendSummary) Merge(other *SpendSummary) {
	s.Nodes, s.Known, s.Due = append(s.Nodes, other.Nodes...), min(s.Known, other.Known), max(s.Due, other.Due)
	s.Widen(len(other.Ages))
	for i := range s.Ages {
		s.Ages[i] = min(s.Ages[i], other.Ages[i&(len(other.Ages)-1)])
	}
}
