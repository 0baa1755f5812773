package meter

import (
	"testing"
	"time"
)

// simulatedNode follows a schedule second by second, as the uploader does.
type simulatedNode struct {
	Schedule
	phase        time.Duration
	open, closed int       // entries
	oldest       time.Time // of the counts that are not sent
	sent         float64   // the fraction of the closed batch
	batches      int
}

func (n *simulatedNode) journal() int64 { return int64(n.open+n.closed) * 160 }

// step returns the fraction of a batch that the node sends in this second.
func (n *simulatedNode) step(now time.Time) float64 {
	if n.Spread == 0 {
		spread, due := n.Due(now, n.open, n.journal(), n.phase)
		if !due {
			return 0
		}
		n.Begin(now, max(spread, 1), n.journal())
		n.closed, n.open, n.sent = n.open, 0, 0
		n.batches++
	}
	before := n.sent
	if n.sent = min(n.Part(now, n.journal()), 1); n.sent == 1 {
		n.closed, n.Spread, n.oldest = 0, 0, n.Opened
	}
	return n.sent - before
}

// Three nodes get their first requests at the same time, and serve for an hour.
func TestSchedule_IsEvenAndOnTime(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		keys, newPerSecond int
		latest             time.Duration // that a count may take
		batches            int           // of one node, at most
		work               float64       // batches that all nodes together send in a second, at most
	}{
		{keys: 1000, newPerSecond: 1000, latest: 15 * time.Second, batches: 240, work: 3},
		{keys: 50_000, newPerSecond: 10_000, latest: 260 * time.Second, batches: 18, work: 0.06},
		{keys: 300_000, newPerSecond: 10_000, latest: 5 * time.Minute, batches: 16, work: 0.02},
		{keys: 5_000_000, newPerSecond: 10_000, latest: 5 * time.Minute, batches: 44, work: 0.11},
	} {
		start := time.Date(2026, 3, 4, 12, 0, 17, 0, time.UTC)
		var nodes [3]simulatedNode
		for i := range nodes {
			nodes[i] = simulatedNode{Schedule: Schedule{Opened: start}, oldest: start, phase: Cycle * time.Duration(i) / 3}
		}
		for now := start; now.Sub(start) < time.Hour; now = now.Add(time.Second) {
			work := 0.0
			for i := range nodes {
				n := &nodes[i]
				n.open = min(n.open+test.newPerSecond, test.keys)
				if age := now.Sub(n.oldest); age > test.latest || n.journal() >= CrowdedJournal || n.batches > test.batches {
					t.Fatalf("%d keys: a count is %v old, and the journal has %d bytes after %d batches", test.keys, age, n.journal(), n.batches)
				}
				work += n.step(now)
			}
			if work > test.work {
				t.Fatalf("%d keys: %.3f batches are sent in one second, want at most %v", test.keys, work, test.work)
			}
		}
	}
}

func TestSchedule_SendsALateBatchAtOnce(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, s := range []Schedule{{}, {Opened: now.Add(-sendLatest)}} {
		if spread, due := s.Due(now, 300_000, 0, time.Minute); spread != 0 || !due {
			t.Errorf("a batch from %v: due is %v, within %v", s.Opened, due, spread)
		}
	}
}
