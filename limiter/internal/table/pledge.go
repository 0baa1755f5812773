package table

import (
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

type PledgeKey struct {
	ID   rule.BucketID
	Span rule.Span
	N    int64
}

// Pledge is in grains. If wanted is above held, it has been queued or under way since at.
type Pledge struct{ Held, Wanted, Step, At int64 }

// PledgeBook is what the shards' pledges have in common.
type PledgeBook struct {
	On   bool
	Used atomic.Bool // a request has named a window that needs pledges
	// Resumed is not 0 once the pledges of earlier processes are known. It is the horizon up to which some may be missing.
	Resumed atomic.Int64
	Ready   chan struct{} // buffered 1: the queue has grown

	Mu      sync.Mutex
	Queue   []PledgeKey
	SweptAt int64 // by the horizon; guarded by mu
}

func (k *PledgeBook) Enqueue(key PledgeKey) {
	k.Mu.Lock()
	k.Queue = append(k.Queue, key)
	k.Mu.Unlock()
	select {
	case k.Ready <- struct{}{}:
	default:
	}
}
