package meter

import "time"

const (
	// A count reaches the cluster within sendSoonest, plus sendPerEntry for each entry of the backlog, but within sendLatest at most.
	// A batch rewrites every page that it touches, so with many active keys a rare, large batch is much cheaper.
	sendSoonest  = 10 * time.Second
	sendPerEntry = 5 * time.Millisecond
	sendLatest   = 5 * time.Minute

	// SmallBatch is the number of entries up to which a batch is sent at once.
	SmallBatch = 4096
	// A larger batch is sent evenly during the last fifth of its time.
	spreadDivisor = 5
	// Cycle is how often the largest batches are closed.
	Cycle = sendLatest - sendLatest/spreadDivisor

	// CloseBytes is the size of the journal at which a batch is closed early. That is almost a million entries.
	CloseBytes = 128 << 20
	// The batch must be sent before the journal has sentBytes, because a crowded journal loses detail.
	sentBytes = CrowdedJournal - 16<<20
)

// Schedule decides when a node that is not asked closes its batch, and how fast it sends that batch.
//
// Every node merges every node's batch into its pages. If all nodes sent large batches at once, that would take half of the
// processors. So the nodes take turns, and each sends a small part of its batch every second.
type Schedule struct {
	Opened time.Time // when the open batch began, or was last empty
	full   bool      // the previous batch was closed early

	// A batch that was closed at Opened is being sent for this long; 0 if there is none. The journal then had these bytes.
	Spread time.Duration
	bytes  int64
}

// Delay returns how long the oldest count of a backlog may take to reach the cluster.
func Delay(entries int) time.Duration {
	return min(sendSoonest+time.Duration(entries)*sendPerEntry, sendLatest)
}

// Due reports whether the open batch is to be closed, and how long sending it may take. 0 means that it is sent at once.
// phase is the time within each cycle at which this node closes the largest batches.
func (s *Schedule) Due(now time.Time, entries int, bytes int64, phase time.Duration) (spread time.Duration, due bool) {
	age := now.Sub(s.Opened)
	latest := Delay(entries)
	if entries > SmallBatch {
		spread = latest / spreadDivisor
	}
	wait := latest - spread
	// If the journal fills within a cycle, keeping to the phase would cost a second batch in each cycle.
	if latest == sendLatest && !s.full {
		shifted := s.Opened.Add(-phase)
		wait -= shifted.Sub(shifted.Truncate(Cycle))
	}
	return max(min(spread, latest-age), 0), age >= wait || bytes >= CloseBytes
}

// Begin notes that a batch was closed, and is sent over the time that Due has returned.
func (s *Schedule) Begin(now time.Time, spread time.Duration, bytes int64) {
	*s = Schedule{Opened: now, full: bytes >= CloseBytes, Spread: spread, bytes: bytes}
}

// Part returns the fraction of the closed batch that must be sent now, so that it is not late in a second. 1 or more means all.
func (s *Schedule) Part(now time.Time, bytes int64) float64 {
	if max(bytes, s.bytes) >= sentBytes {
		return 1
	}
	forTime := float64(now.Sub(s.Opened)+time.Second) / float64(s.Spread)
	forGrowth := float64(bytes-s.bytes) / float64(sentBytes-s.bytes) // of the room that the journal had left
	return max(forTime, forGrowth)
}
