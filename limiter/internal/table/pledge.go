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
	// Wanted is the highest pledge that this node has tried to make, in milliunits. If it is above Held, a commit is pending.
	Wanted int64
	// Step is the margin that the last requested pledge added to the node's need, in milliunits.
	Step int64
	// At is when a pledge was last requested or committed, in monotonic nanoseconds.
	At int64
}

// PledgeBook holds the pledge state that all shards share, including the queue of pledges to commit.
type PledgeBook struct {
	// On is true if pledges are enabled.
	On bool
	// Used is true once a client or a borrowing peer has referred to a window that needs pledges.
	Used atomic.Bool
	// Resumed is the time up to which expired pledges may have been deleted, in Unix milliseconds. For the windows of such
	// pledges, a missing pledge proves nothing. Resumed is 0 until the pledges of this node's earlier processes are loaded.
	Resumed atomic.Int64
	// Ready signals that Queue has grown. It has a buffer of 1.
	Ready chan struct{}

	// Mu guards Queue and SweptAt.
	Mu sync.Mutex
	// Queue holds the windows whose pledges wait to be committed.
	Queue []PledgeKey
	// SweptAt is the horizon at the last deletion of expired pledges from the shards, in Unix milliseconds.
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
