package roster

import "bytes"

// SpendSummary records when a set of nodes last spent from each token bucket. After a roster change, it proves which buckets have
// been idle long enough to be full.
type SpendSummary struct {
	// Nodes holds the IDs of the nodes whose spending the summary covers, starting with the node that made it. Besides that node,
	// these are the removed nodes that it has inherited from, and the nodes of any summary that was merged in.
	Nodes []string
	// Known is how many nanoseconds the summary reaches into the past, from the moment at which it was made. It proves nothing
	// about earlier spending.
	Known int64
	// Due is how many nanoseconds after the making of the summary all the nodes' buckets are full again.
	Due int64
	// Taken is when the summary was made, in Unix milliseconds.
	Taken int64
	// Ages tells how long before the making of the summary each bucket was last spent from. Each age is encoded in one byte (see
	// ageCode in package tokenbucket). A bucket's index is its hash (mapped.TokenTag) modulo len(Ages), which is a power of two.
	// Buckets with the same index share the lowest of their ages.
	Ages []byte
	// Steady is like Known for the buckets that have no record. It is 0 except in a summary of the switch to a new roster.
	Steady int64

	// The remaining fields are set only in a summary of the whole cluster.

	At     int64  // when this node asked the others for their summaries, in monotonic nanoseconds
	Ended  int64  // when the last answer had arrived, in monotonic nanoseconds
	Roster uint64 // the log index of the roster that was in force
}

// Widen grows the table s.Ages to the given length, which must be a power of two. A bucket's index in the table is its hash
// modulo the length. So Widen repeats the old contents ([a b] becomes [a b a b]), and every bucket keeps its value.
func (s *SpendSummary) Widen(slots int) {
	if slots > len(s.Ages) {
		s.Ages = bytes.Repeat(s.Ages, slots/len(s.Ages))
	}
}

// Merge adds the nodes and the spending of another summary to s. For each bucket, s keeps the more recent of the two times of
// last spending.
func (s *SpendSummary) Merge(other *SpendSummary) {
	s.Nodes, s.Known, s.Due = append(s.Nodes, other.Nodes...), min(s.Known, other.Known), max(s.Due, other.Due)
	s.Steady = min(s.Steady, other.Steady)
	s.Widen(len(other.Ages))
	for i := range s.Ages {
		s.Ages[i] = min(s.Ages[i], other.Ages[i&(len(other.Ages)-1)])
	}
}
