package table

import (
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// PledgeKey identifies the window that a pledge applies to, by the bucket's ID and the window's length and number.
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
	// Wanted is the highest pledge that this node has tried to make, in milliunits. While it is above Held, it awaits its commit.
	Wanted int64
	// Step is the number of milliunits by which the last requested pledge exceeded what the node needed at that moment.
	Step int64
	// At is when a pledge was last requested or committed, in monotonic nanoseconds.
	At int64
}

// PledgeBook holds the pledge state that all shards share, including the queue of pledges to commit.
type PledgeBook struct {
	// On is true if pledges are enabled.
	On bool
	// Used is true once a client's request or a peer's request for a loan has referred to a window that needs pledges.
	Used atomic.Bool
	// Resumed is 0 until the pledges of this node's earlier processes have been loaded. Afterwards it is a time in Unix
	// milliseconds. Pledges that expired by that time may have been deleted, so for their windows a missing pledge proves
	// nothing.
	Resumed atomic.Int64
	// Ready signals that Queue has grown. It has a buffer of 1.
	Ready chan struct{}

	// Mu guards Queue and SweptAt.
	Mu sync.Mutex
	// Queue holds the windows whose pledges wait to be committed.
	Queue []PledgeKey
	// SweptAt is the value that the horizon had when expired pledges were last deleted from the shards, in Unix milliseconds.
	SweptAt int64
}

// Enqueue adds key to the queue of pledges to commit, and signals Ready.
func (k *PledgeBook) Enqueue(key PledgeKey) {
	k.Mu.Lock()
	k.Queue = append(k.Queue, key)
	k.Mu.Unlock()
	select {
	case k.Ready <- struct{}{}:
	default:
	}
}
