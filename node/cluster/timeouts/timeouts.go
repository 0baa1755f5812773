// Package timeouts derives the timeouts that depend on the speed of the log's disks.
//
// They begin with the time that a request may wait for a draw. While writes are faster than [SlowWrite], every request is
// decided in time. If only a minority is slower, those nodes are ejected. If all nodes are slower, draws fail first. Freshness
// and the horizon last longer, because neither waits for one commit before it starts the next.
package timeouts

import "sluice/limiter/allowance"

// writesPerDraw is how many writes to the log a draw can wait for: its own and an earlier one on the leader, the same on a
// follower, and one on each of them before it learns of the commit.
const writesPerDraw = 6

const (
	// Draw is how long a request waits for a draw from a quota or a balance: 1.5 s.
	Draw = allowance.MaxWait
	// SlowWrite is the duration of a write to the log from which draws can fail: 250 ms. A write syncs twice.
	SlowWrite = Draw / writesPerDraw
	// TolerableWrite is the duration of writes on all nodes at which the cluster still commits within its bounds: 1 s.
	TolerableWrite = 4 * SlowWrite
	// Write is how long one write may take before its disk counts as stalled: 2 s. It is the default of storage.append_timeout.
	Write = 2 * TolerableWrite
	// Commit bounds one attempt to commit an entry, and one probe of freshness: 6 s. Both end early if the leader changes.
	Commit = writesPerDraw * TolerableWrite
	// Renewal is the interval at which nodes probe their freshness and the leader raises the horizon: 1 s.
	Renewal = TolerableWrite
	// Lease is the default of limits.lease: 10 s. A horizon lasts until the next one is committed, even after a stalled write.
	Lease = 2*Renewal + Write + Commit
)
