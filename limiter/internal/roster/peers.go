package roster

import (
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

// MaxPeers bounds the nodes ever seen in one process's life, so that an index fits 16 bits.
const MaxPeers = 1 << 14

// Peer is another node (or this one) as far as messages go. Fields are atomic: shards share it.
type Peer struct {
	ID   string
	Hash uint64
	// Inc is the newest incarnation heard of.
	Inc atomic.Uint64
	// unanswered counts asks that went without an answer since the peer was last heard; suspectUntil is the monotonic
	// time until which it is not asked, so that a dead node costs a few waits a second and not one for each request.
	unanswered   atomic.Int32
	suspectUntil atomic.Int64
	// silence is for how long it has been asked since its last answer; silentAt is when that last grew.
	silence, silentAt atomic.Int64
	// Ahead is by how many milliseconds its clock was ahead of ours when it was last heard, the way of the packet left
	// out. It decides nothing but whom to ask and when.
	Ahead atomic.Int64
	// HeardAt is the monotonic time of the last packet, 0 for none; SentAt that of the last news to it, the gossip
	// goroutine's own.
	HeardAt atomic.Int64
	SentAt  int64
	// AwaitedAt is the monotonic time from which on it should be heard, as it shares by the newest rosters; 0 if it does not.
	AwaitedAt atomic.Int64
	// Bound is what is known of its monotonic clock; WantClock says that it speaks of token buckets, ClockAskedAt when it was
	// asked last, the gossip goroutine's own.
	Bound        atomic.Pointer[ClockBound]
	WantClock    atomic.Bool
	ClockAskedAt int64
}

const (
	heardStep    = int64(10e6) // HeardAt is no finer, so that a stream of packets does not write it each time
	suspectAfter = 3
	suspectNanos = int64(100e6) // doubled by each further silence, up to eight times
)

// NoteHeard notes a sign of life.
func (p *Peer) NoteHeard(inc uint64, ahead, mono int64) {
	if mono-p.HeardAt.Load() > heardStep {
		p.HeardAt.Store(mono)
	}
	if ahead != p.Ahead.Load() {
		p.Ahead.Store(ahead)
	}
	for {
		old := p.Inc.Load()
		if inc <= old {
			break
		}
		if p.Inc.CompareAndSwap(old, inc) {
			p.NoteAnswered()
		}
	}
	if p.unanswered.Load() != 0 {
		p.unanswered.Store(0)
	}
	if p.suspectUntil.Load() != 0 {
		p.suspectUntil.Store(0)
	}
}

// NoteAnswered notes that asks reach the peer. Other packets do not show that.
func (p *Peer) NoteAnswered() { p.silence.Store(0) }

// NoteUnanswered notes an ask that went without an answer. It reports whether the peer may merely be busy.
func (p *Peer) NoteUnanswered(mono int64) (busy bool) {
	silence := p.silence.Add(min(max(mono-p.silentAt.Swap(mono), -MaxPause), MaxPause))
	if silence < LongWait && mono-max(p.HeardAt.Load(), p.AwaitedAt.Load()) < AliveNanos {
		return true
	}
	if n := p.unanswered.Add(1); n >= suspectAfter {
		p.suspectUntil.Store(mono + suspectNanos<<min(n-suspectAfter, 3))
	}
	return false
}

func (p *Peer) Suspect(mono int64) bool {
	u := p.suspectUntil.Load()
	return u != 0 && mono < u
}

// PeerTable gives node ids small numbers. Reads take no lock.
type PeerTable struct {
	List atomic.Pointer[[]*Peer]

	mu    sync.Mutex
	index sync.Map // string -> uint16
}

func NewPeerTable() *PeerTable {
	t := &PeerTable{}
	t.List.Store(&[]*Peer{})
	return t
}

func (t *PeerTable) At(i uint16) *Peer { return (*t.List.Load())[i] }

func (t *PeerTable) Find(id string) (uint16, bool) {
	v, ok := t.index.Load(id)
	if !ok {
		return 0, false
	}
	return v.(uint16), true
}

func (t *PeerTable) Add(id string) (uint16, bool) {
	if i, ok := t.Find(id); ok {
		return i, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if i, ok := t.Find(id); ok {
		return i, true
	}
	old := *t.List.Load()
	if len(old) >= MaxPeers {
		return 0, false
	}
	list := make([]*Peer, len(old)+1)
	copy(list, old)
	i := uint16(len(old))
	list[i] = &Peer{ID: id, Hash: rule.NodeHash(id)}
	t.List.Store(&list)
	t.index.Store(id, i)
	return i, true
}

// ClockBound says that when the monotonic clock of another node's incarnation showed theirs, this node's showed mine or more: it
// answered a question that was asked at mine.
type ClockBound struct {
	Inc          uint64
	Mine, Theirs int64
}

// DriftDivisor is the part of a time by which two clocks differ at most after it.
const DriftDivisor = 1000

// At is this node's reading before which the other's did not show theirs.
func (c *ClockBound) At(theirs int64) int64 {
	d := theirs - c.Theirs
	return c.Mine + d - max(d, -d)/DriftDivisor
}

const (
	LongWait = int64(500e6)
	// MaxPause is the most time between two looks. What is beyond it was a stall of this node, and does not count.
	MaxPause = int64(50e6)
)

// AliveNanos is how lately a node was heard that is trusted to pass something on.
const AliveNanos = int64(3e9)
