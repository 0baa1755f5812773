package quiet

import (
	"io"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// A yield pays if other requests ran meanwhile. A shorter one found none. A longer one waited for other work, such as a snapshot.
	yieldLeast = 100 * time.Microsecond
	yieldMost  = 5 * time.Millisecond
	// A connection tries a yield every yieldPause requests. It goes on yielding until yieldTries in a row were too short, or one was
	// too long.
	yieldTries = 4
	yieldPause = 128
	// batchCores is the most cores that batches are used on, because all yields share one lock of the scheduler.
	batchCores = 8
)

var (
	started  = time.Now()
	batching = runtime.GOMAXPROCS(0) <= batchCores
)

// Batch lets the connections of a busy server take turns: all read their requests, then all decide, then all write. That keeps
// each phase's code in the processor's caches, and wakes a proxy once for many answers.
//
// A connection yields the processor between the phases, and never waits for others to arrive. It stops yielding while that does
// not pay. Each connection has its own Batch, whose zero value is ready. A read and a write may overlap.
type Batch struct {
	asked   atomic.Bool   // bytes have arrived since the last write
	answers atomic.Uint32 // during pauses
	tries   atomic.Int32  // how many more yields may be too short
}

// Read reads from r. Only the first read of a request yields.
func (b *Batch) Read(r io.Reader, p []byte) (int, error) {
	n, err := r.Read(p)
	if batching && n > 0 && !b.asked.Swap(true) && b.tries.Load() == yieldTries {
		runtime.Gosched()
	}
	return n, err
}

// Write writes to w. Only the first write of an answer yields.
func (b *Batch) Write(w io.Writer, p []byte) (int, error) {
	if b.asked.Swap(false) {
		b.turn(yield)
	}
	return w.Write(p)
}

// turn calls yield unless the connection pauses, and learns from how long it took.
func (b *Batch) turn(yield func() time.Duration) {
	tries := b.tries.Load()
	if tries == 0 && b.answers.Add(1)%yieldPause != 0 {
		return
	}
	switch took := yield(); {
	case took < yieldLeast:
		b.tries.Store(max(tries-1, 0))
	case took > yieldMost:
		b.tries.Store(0)
	default:
		b.tries.Store(yieldTries)
	}
}

func yield() time.Duration {
	before := time.Since(started) // reads one clock, where time.Now reads two
	runtime.Gosched()
	return time.Since(started) - before
}
