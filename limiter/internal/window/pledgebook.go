package window

import (
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/table"
)

// PledgeBook keeps this node within its pledges (see pledge.go). It holds the state that all shards share, including the queue of
// pledges to commit.
type PledgeBook struct {
	tb *table.Table
	// On is true if pledges are enabled.
	On bool
	// Used is true once this node has tried to spend or lend in any window that needs pledges.
	Used atomic.Bool
	// Resumed is a time in Unix milliseconds. Pledges that expired by then may have been deleted. So if such an old window has no
	// pledge, the node may still have spent in it. Resumed is 0 until the node has loaded its pledges after a start.
	Resumed atomic.Int64
	// Ready signals that Queue has grown. It has a buffer of 1.
	Ready chan struct{}

	// Mu guards Queue and SweptAt.
	Mu sync.Mutex
	// Queue holds the windows whose pledges wait to be committed.
	Queue []table.PledgeKey
	// SweptAt is the value that the horizon had when expired pledges were last deleted, in Unix milliseconds.
	SweptAt int64
}

// Enqueue adds key to the queue of pledges to commit, and signals Ready.
func (k *PledgeBook) Enqueue(key table.PledgeKey) {
	k.Mu.Lock()
	k.Queue = append(k.Queue, key)
	k.Mu.Unlock()
	select {
	case k.Ready <- struct{}{}:
	default:
	}
}
