package roster

import (
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/rule"
)

const (
	// MaxPeers is the maximum number of nodes that one process can ever see. It keeps a peer's index within 16 bits.
	MaxPeers = 1 << 14

	// LongWait is the time, in nanoseconds, after which a request stops waiting for a loan. It does not bound the whole request:
	// stalls of this node count only in part (see MaxPause), and package doubt may call peers afterwards.
	LongWait = int64(500e6)
	// MaxPause is the longest gap, in nanoseconds, that is normal between two retries of a request that waits for a loan. A
	// longer gap means that this node itself was stalled. So at most MaxPause of each gap counts as time spent waiting for the
	// peer.
	MaxPause = int64(50e6)
	// AliveNanos is how long after its last packet a peer is still assumed to be running.
	AliveNanos = int64(3e9)

	// unheardNanos is how long a peer may send nothing before its share counts as out of reach. Heartbeats come at least every
	// second.
	unheardNanos = int64(1500e6)
	// heardStep is the resolution of Peer.HeardAt in nanoseconds. It avoids a write to HeardAt for every packet of a busy peer.
	heardStep = int64(10e6)
	// suspectAfter is the number of unanswered loan requests after which a peer is suspected to be down.
	suspectAfter = 3
	// suspectNanos is the time for which a suspected peer is not asked for loans. Each further unanswered request doubles the
	// pause, up to eight times this value.
	suspectNanos = int64(100e6)
)

// Peer is what this node knows about the reachability and the clocks of a node. The table also has a Peer for this node itself.
// Most fields are atomic, because all shards share them. Monotonic times are in nanoseconds.
type Peer struct {
	ID   string
	Hash uint64 // the rule.NodeHash of ID
	// skipFrom points to the table's field of this name.
	skipFrom *atomic.Int64
	// Inc is the highest incarnation seen in the peer's packets. A node's incarnation is a number that rises with each start.
	Inc atomic.Uint64
	// StandIn is the stand-in that lends the peer's shares, or nil.
	StandIn atomic.Pointer[rule.StandIn]
	// unanswered counts the loan requests that got no answer since the peer's last packet. It does not count them while the peer
	// may merely be busy (see NoteUnanswered).
	unanswered atomic.Int32
	// suspectUntil is the monotonic time until which the peer is not asked for loans, or 0. Because of this pause, a dead peer
	// delays only a few requests a second, and not every request.
	suspectUntil atomic.Int64
	// silence is the number of nanoseconds that this node has spent waiting for the peer since the peer's last answer.
	silence atomic.Int64
	// silentAt is the monotonic time of the last timeout of a loan request, up to which the field silence has been counted.
	silentAt atomic.Int64
	// Ahead is the peer's wall clock minus this node's wall clock, in milliseconds, measured at the peer's last packet. The
	// packet's travel time is ignored. Only the statistics use the value.
	Ahead atomic.Int64
	// HeardAt is the monotonic time of the peer's last packet, or 0 if no packet has arrived.
	HeardAt atomic.Int64
	// SentAt is the monotonic time at which this node last gossiped to the peer. Only the gossip goroutine uses it.
	SentAt int64
	// AwaitedAt is the monotonic time at which this node began to expect packets from the peer. It expects them while the newest
	// rosters list the peer. At other times AwaitedAt is 0.
	AwaitedAt atomic.Int64
	// Bound relates the peer's monotonic clock to this node's. It is nil if the relation is unknown.
	Bound atomic.Pointer[ClockBound]
	// WantClock is true if the peer has reported on token buckets. To compare those reports with other nodes' reports, the
	// auditor needs a reading of the peer's clock.
	WantClock atomic.Bool
	// ClockAskedAt is the monotonic time at which the peer was last asked for its clock. Only the gossip goroutine uses it.
	ClockAskedAt int64
	// Pacer bounds the extra gossip rounds on the link to the peer.
	Pacer Pacer
}

// NoteHeard records that a packet from the peer arrived at the monotonic time mono, so the peer is no longer suspected to be
// down. The parameter inc is the peer's incarnation, a number that rises with each start. The parameter ahead is the peer's wall
// clock minus this node's, in milliseconds.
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
		swapped := p.Inc.CompareAndSwap(old, inc)
		if swapped {
			p.NoteAnswered() // the silence of an earlier process does not count against the new one
		}
	}
	if p.unanswered.Load() != 0 {
		p.unanswered.Store(0)
	}
	if p.suspectUntil.Load() != 0 {
		p.suspectUntil.Store(0)
	}
}

// NoteAnswered records that the peer has answered a loan request. Other packets from the peer do not count, because they do not
// prove that this node's requests reach the peer.
func (p *Peer) NoteAnswered() { p.silence.Store(0) }

// NoteUnanswered records that a loan request to the peer timed out at the monotonic time mono. It reports whether the peer may
// merely be slow, which requires two things. The peer has sent a packet, or become expected, within the last AliveNanos. And this
// node has waited less than LongWait in total since the peer's last answer. Otherwise the timeout counts against the peer, and
// after several such timeouts the peer is suspected to be down.
func (p *Peer) NoteUnanswered(mono int64) (busy bool) {
	sinceLast := mono - p.silentAt.Swap(mono)
	silence := p.silence.Add(min(max(sinceLast, -MaxPause), MaxPause))
	alive := mono-max(p.HeardAt.Load(), p.AwaitedAt.Load()) < AliveNanos
	if silence < LongWait && alive {
		return true
	}
	n := p.unanswered.Add(1)
	if n >= suspectAfter {
		p.suspectUntil.Store(mono + suspectNanos<<min(n-suspectAfter, 3))
	}
	return false
}

// Suspect reports whether the peer is suspected to be down at the monotonic time mono, and should not be asked.
func (p *Peer) Suspect(mono int64) bool {
	until := p.suspectUntil.Load()
	paused := until != 0 && mono < until
	return paused || p.Skipped(mono)
}

// Skipped reports whether requests must not wait for the peer at the monotonic time mono. See [PeerTable.SkipUnheard].
func (p *Peer) Skipped(mono int64) bool {
	if p.skipFrom == nil {
		return false
	}
	from := p.skipFrom.Load()
	return from != 0 && mono > from && p.Unheard(mono)
}

// Unheard reports whether the peer has missed several heartbeats before the monotonic time mono.
func (p *Peer) Unheard(mono int64) bool {
	since := max(p.HeardAt.Load(), p.AwaitedAt.Load())
	return since == 0 || mono-since > unheardNanos
}

// Silent reports whether the peer is unheard at the monotonic time mono, or leaves this node's loan requests unanswered.
func (p *Peer) Silent(mono int64) bool {
	return p.Unheard(mono) || p.Unreachable(mono)
}

// Unreachable reports whether this node has given up waiting for the peer's loans at the monotonic time mono.
func (p *Peer) Unreachable(mono int64) bool { return p.Suspect(mono) || p.silence.Load() >= LongWait }

// Replaced reports whether the packets in the peer's name come from its stand-in.
func (p *Peer) Replaced() bool { return p.replacedBy() != nil }

func (p *Peer) replacedBy() *rule.StandIn {
	if in := p.StandIn.Load(); in != nil && p.Inc.Load() <= in.Incarnation {
		return in
	}
	return nil
}

// Stopped reports whether the peer's shares of buckets of this kind are out of reach, although its stand-in sends packets.
func (p *Peer) Stopped(span rule.Span, alg rule.Algorithm) bool {
	in := p.replacedBy()
	return in != nil && !in.Moves(span, alg)
}

// Avoid reports whether the peer should not be asked or given units of a bucket of this kind at the monotonic time mono.
func (p *Peer) Avoid(span rule.Span, alg rule.Algorithm, mono int64) bool {
	return p.Suspect(mono) || p.Stopped(span, alg)
}

// PeerTable assigns a small index to each node ID. An index never changes. Reads take no lock.
type PeerTable struct {
	List atomic.Pointer[[]*Peer] // all peers by index; Add replaces the slice with a longer copy
	// skipFrom is the monotonic time from which unheard peers are not asked, or 0.
	skipFrom atomic.Int64

	mu    sync.Mutex // serializes Add
	index sync.Map   // maps a node ID (string) to its index (uint16)
}

// NewPeerTable returns an empty table.
func NewPeerTable() *PeerTable {
	t := &PeerTable{}
	t.List.Store(&[]*Peer{})
	return t
}

// SkipUnheard sets whether the node stops asking peers whose heartbeats have stopped. That begins a little after the monotonic time
// mono, when the first heartbeats have had time to arrive.
func (t *PeerTable) SkipUnheard(skip bool, mono int64) {
	if skip {
		t.skipFrom.CompareAndSwap(0, mono+unheardNanos)
	} else {
		t.skipFrom.Store(0)
	}
}

// At returns the peer with the index i.
func (t *PeerTable) At(i uint16) *Peer { return (*t.List.Load())[i] }

// Find returns the index of the node id, and reports whether the table has that node.
func (t *PeerTable) Find(id string) (uint16, bool) {
	v, ok := t.index.Load(id)
	if !ok {
		return 0, false
	}
	return v.(uint16), true
}

// FindHash is like Find for the node whose rule.NodeHash is hash.
func (t *PeerTable) FindHash(hash uint64) (uint16, bool) {
	i := slices.IndexFunc(*t.List.Load(), func(p *Peer) bool { return p.Hash == hash })
	return uint16(max(i, 0)), i >= 0
}

// Add returns the index of the node id, and adds the node if it is new. It reports false if the table is full.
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
	list[i] = &Peer{ID: id, Hash: rule.NodeHash(id), skipFrom: &t.skipFrom}
	t.List.Store(&list)
	t.index.Store(id, i)
	return i, true
}

// ClockBound relates a peer's monotonic clock to this node's. This node asked the peer for its clock when its own clock showed
// the field Mine. The peer answered with the reading in the field Theirs. The answer came after the question, so when the peer's
// clock showed Theirs, this node's clock showed at least Mine.
type ClockBound struct {
	Inc    uint64 // which start of the peer's process answered; the bound is invalid after the peer restarts
	Mine   int64  // when this node sent the question, in its monotonic nanoseconds
	Theirs int64  // when the peer answered, in the peer's monotonic nanoseconds
}

// DriftDivisor bounds the drift of clocks: over a duration d, two monotonic clocks drift apart by at most d/DriftDivisor.
const DriftDivisor = 1000

// At converts a reading of the peer's monotonic clock to this node's monotonic clock. The clocks may have drifted apart, so it
// returns the earliest possible time.
func (c *ClockBound) At(theirs int64) int64 {
	d := theirs - c.Theirs
	return c.Mine + d - max(d, -d)/DriftDivisor
}
