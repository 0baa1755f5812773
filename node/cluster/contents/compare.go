package contents

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"sluice/raftfsm"
)

const (
	// The pause between two checkpoints is pauseFactor times as long as the hashing took, within minPause and maxPause.
	pauseFactor = 200
	minPause    = time.Minute
	maxPause    = 10 * time.Minute
	// retryPause is when a node proposes its first checkpoint, and how long it waits after a proposal has failed.
	retryPause = 10 * time.Second
	// maxJitter spreads the nodes' timers. The first checkpoint then resets the other timers.
	maxJitter = 2 * time.Second
	// The pause between two questions for the voters' hashes doubles from firstAskPause to maxAskPause.
	firstAskPause = 100 * time.Millisecond
	maxAskPause   = 10 * time.Second
	// patience is how long a node waits for the slower voters, beyond its own time for hashing, before it reports noMajority.
	// Without it, a healthy node would name itself because the one that differs has answered first.
	patience = 20 * time.Second
)

// checkpoint is the state as of one entry. [raftfsm.Moment] implements it.
type checkpoint interface {
	Header() raftfsm.SnapshotHeader
	Digest(context.Context) ([32]byte, error)
	Close()
}

// members is what a comparer needs of its node.
type members interface {
	// alone reports whether this node is the only member.
	alone() bool
	// propose commits a checkpoint.
	propose(context.Context) error
	// publish lets the other nodes ask for this node's hash.
	publish(index uint64, sum [32]byte) digest
	// ask returns one digest for each voter.
	ask(ctx context.Context, index uint64) []digest
	// conclude acts on a result.
	conclude(index uint64, found result)
}

// comparer decides when the contents are compared, and when a result counts.
type comparer struct {
	cluster members
	log     *slog.Logger
	offered chan struct{} // buffered 1: next is set

	mu      sync.Mutex
	next    checkpoint         // waits to be hashed; may be nil
	abandon context.CancelFunc // ends the work on the previous checkpoint
	stopped bool

	// Only run's goroutine uses these.
	pause    time.Duration
	due      time.Time // when this node proposes a checkpoint
	started  bool      // this node has proposed a checkpoint, or has had a result
	mismatch bool      // the last result was not agreed
}

func newComparer(c members, log *slog.Logger) *comparer {
	return &comparer{cluster: c, log: log, offered: make(chan struct{}, 1), abandon: func() {}, pause: minPause}
}

// offer takes a checkpoint without blocking. Only the newest one is of use, for example while a node replays its log.
func (c *comparer) offer(next checkpoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		next.Close()
		return
	}
	if c.next != nil {
		c.next.Close()
	}
	c.next = next
	c.abandon()
	select {
	case c.offered <- struct{}{}:
	default:
	}
}

// take returns the waiting checkpoint, or nil. The next offer calls abandon.
func (c *comparer) take(abandon context.CancelFunc) checkpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.next
	c.next, c.abandon = nil, abandon
	return next
}

// stop releases the database, which cannot be closed while a checkpoint is open.
func (c *comparer) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	if c.next != nil {
		c.next.Close()
	}
}

// run proposes and compares checkpoints until ctx ends.
func (c *comparer) run(ctx context.Context) {
	defer c.stop()
	c.schedule(retryPause)
	for {
		select {
		case <-c.offered:
			round, abandon := context.WithCancel(ctx)
			if next := c.take(abandon); next != nil {
				c.compare(round, next)
			}
			abandon()
		case <-time.After(time.Until(c.due)):
			c.propose(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (c *comparer) schedule(pause time.Duration) {
	c.due = time.Now().Add(pause + rand.N(maxJitter))
}

func (c *comparer) propose(ctx context.Context) {
	if c.cluster.alone() {
		// Its contents are the cluster's, even if they differed before a recovery.
		c.cluster.conclude(0, agreed)
		c.schedule(retryPause)
		return
	}
	if err := c.cluster.propose(ctx); err != nil {
		c.log.Debug("checkpoint not committed", "error", err)
		c.schedule(retryPause)
		return
	}
	c.started = true
	c.schedule(c.pause)
}

// compare hashes a checkpoint, and asks the voters until it has a final result, the next checkpoint is due, or ctx ends.
func (c *comparer) compare(ctx context.Context, at checkpoint) {
	index, began := at.Header().Index, time.Now()
	sum, err := at.Digest(ctx)
	at.Close()
	if err != nil {
		if ctx.Err() == nil {
			c.log.Error("contents not hashed", "index", index, "error", err)
		}
		return
	}
	took := time.Since(began)
	own := c.cluster.publish(index, sum)
	c.pause = min(max(pauseFactor*took, minPause), maxPause)
	// After a start, this may be a checkpoint from the past, which the others have forgotten. It must not delay the first result.
	if c.started {
		c.schedule(c.pause)
	}

	impatient := time.Now().Add(took + patience)
	for pause := firstAskPause; ; pause = min(2*pause, maxAskPause) {
		found, final := judge(own, c.cluster.ask(ctx, index))
		if ctx.Err() != nil {
			return // the voters that seem to be missing were not asked
		}
		overdue := found == noMajority && time.Now().After(impatient)
		if final || overdue {
			c.note(index, found)
			return
		}
		select {
		case <-time.After(pause):
		case <-time.After(time.Until(c.due)):
			return
		case <-ctx.Done():
			return
		}
	}
}

// note passes a result on. A first mismatch only brings the next checkpoint forward, so that one faulty read stops no node.
func (c *comparer) note(index uint64, found result) {
	first := found != agreed && !c.mismatch
	c.started, c.mismatch = true, found != agreed
	if first {
		c.log.Warn("the contents seem to differ: comparing again", "index", index)
		c.schedule(0)
		return
	}
	c.cluster.conclude(index, found)
	c.schedule(c.pause)
}
