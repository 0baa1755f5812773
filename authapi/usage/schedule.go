package usage

import (
	"time"

	"sluice/authapi/usage/meter"
)

const (
	// A count reaches the cluster within sendSoonest, plus sendPerEntry for each entry of the backlog, but within sendLatest at most.
	// A batch rewrites every page that it touches, so with many active keys a rare, large batch is much cheaper.
	sendSoonest  = 10 * time.Second
	sendPerEntry = 5 * time.Millisecond
	sendLatest   = 5 * time.Minute
	// recordLatest takes the place of sendLatest while readers of keys see only the state.
	recordLatest = 40 * time.Second

	// A large batch is sent evenly during the last fifth of that time. So the largest batches are closed once in each cycle.
	spreadDivisor = 5
	cycle         = sendLatest - sendLatest/spreadDivisor

	// A batch is closed early if the journal has closeBytes, which is almost a million entries. It must be sent before the journal
	// has sentBytes, because a crowded journal loses detail.
	closeBytes = 128 << 20
	sentBytes  = meter.CrowdedJournal - 16<<20
)

// schedule decides when a node that is not asked closes its batch, and how fast it sends that batch.
//
// Every node merges every node's batch into its pages. If all nodes sent large batches at once, that would take half of the
// processors. So the nodes take turns, and each sends a small part of its batch every second.
type schedule struct {
	opened time.Time // when the open batch began, or was last empty
	full   bool      // the previous batch was closed early

	// A batch that was closed at opened is being sent for this long; 0 if there is none. The journal then had these bytes.
	spread time.Duration
	bytes  int64
}

// delay returns how long the oldest count of a backlog may take to reach the cluster.
func delay(entries int) time.Duration {
	return min(sendSoonest+time.Duration(entries)*sendPerEntry, sendLatest)
}

// due reports whether the open batch is to be closed, and how long sending it may take. 0 means that it is sent at once.
// phase is the time within each cycle at which this node closes the largest batches.
func (s *schedule) due(now time.Time, entries int, bytes int64, phase time.Duration) (spread time.Duration, due bool) {
	age := now.Sub(s.opened)
	latest := delay(entries)
	if entries > askedEntries {
		spread = latest / spreadDivisor
	}
	wait := latest - spread
	// If the journal fills within a cycle, keeping to the phase would cost a second batch in each cycle.
	if latest == sendLatest && !s.full {
		shifted := s.opened.Add(-phase)
		wait -= shifted.Sub(shifted.Truncate(cycle))
	}
	return max(min(spread, latest-age), 0), age >= wait || bytes >= closeBytes
}

// begin notes that a batch was closed, and is sent over the time that due has returned.
func (s *schedule) begin(now time.Time, spread time.Duration, bytes int64) {
	*s = schedule{opened: now, full: bytes >= closeBytes, spread: spread, bytes: bytes}
}

// part returns the fraction of the closed batch that must be sent now, so that it is not late in a second. 1 or more means all.
func (s *schedule) part(now time.Time, bytes int64) float64 {
	if max(bytes, s.bytes) >= sentBytes {
		return 1
	}
	forTime := float64(now.Sub(s.opened)+time.Second) / float64(s.spread)
	forGrowth := float64(bytes-s.bytes) / float64(sentBytes-s.bytes) // of the room that the journal had left
	return max(forTime, forGrowth)
}
