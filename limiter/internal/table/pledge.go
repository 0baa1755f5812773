package table

import "sluice/limiter/internal/rule"

// PledgeKey identifies what a pledge is for: one bucket (ID), a kind of calendar window (Span), and that window's number (N).
type PledgeKey struct {
	ID   rule.BucketID
	Span rule.Span
	N    int64
}

// Pledge is the state of this node's pledge for one calendar window. A pledge is an upper bound on the node's spending, which the
// node commits to Raft's log in advance.
type Pledge struct {
	// Held is the highest committed pledge, in milliunits.
	Held int64
	// Wanted is the highest pledge that this node has tried to make, in milliunits. If it is above Held, a commit is pending.
	Wanted int64
	// Step is the number of milliunits by which the last requested pledge exceeded what the node needed at that time.
	Step int64
	// At is when a pledge was last requested or committed, in monotonic nanoseconds.
	At int64
}
