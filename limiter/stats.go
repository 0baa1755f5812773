package limiter

import (
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Stats is what the limiter counted since it was opened, for metrics.
type Stats struct {
	Admitted, Refused, Undecided uint64                      // charges decided
	Waits, WaitTimeouts          uint64                      // requests that waited for shares; of these, to the end of the time allowed
	WaitsSkipped                 uint64                      // always 0
	WaitTimes                    [len(WaitBounds) + 1]uint64 // of these, how many waited up to each of WaitBounds, and longer
	WaitTime                     time.Duration               // of all together
	Asks                         uint64                      // sent
	AsksUnanswered               uint64                      // of these, not answered in time
	AsksAnswered                 uint64                      // of other nodes, answered by this one
	Answers                      uint64                      // received, late ones too
	UnitsGiven, UnitsReceived    uint64
	PacketsReceived              uint64
	BytesReceived                uint64
	PacketsRefused               uint64 // not understood: unknown version, wrong length, values out of range
	PacketsForeign               uint64 // understood, but for another node, or not from the node it came from
	GossipPackets, GossipBytes   uint64 // counters sent
	TransferPackets              uint64 // asks and answers sent
	TransferBytes                uint64
	OverflowDecisions            uint64 // made in an overflow cell, because the room for buckets was used up
	OverflowFull                 uint64 // decisions without even such a cell
	DebtsEvicted                 uint64 // unpaid debts that found no room
	Debts                        int    // known here, one for each bucket and node that owes
	Buckets                      int
	OverflowCells                int
	RecordsUsed, Records         int   // slots of the records file
	MarkMillis                   int64 // Unix milliseconds that no decision may pass
	MarkFailing                  bool  // the mark cannot be written: decisions stop when the clock reaches it
	// GoneUntilMillis is normally 0. Otherwise this node's clock has stepped back, and the node cannot decide in one-minute
	// windows until this Unix time.
	GoneUntilMillis int64
	// Held is true if the clock is beyond the mark, or if a jump of the clock is not on disk yet. The node decides nothing
	// meanwhile.
	Held          bool
	HorizonMillis int64 // as last given by SetState
	RosterIndex   uint64
	RosterNodes   int
	Incarnation   uint64
	Leaving       bool // this node is leaving permanently and no longer decides
	Inherited     int  // nodes whose shares this one has now, in windows that may be open
	Audit         AuditStats
}

// AuditStats is what this node's auditor found out about windows that this node knows of (audit.go). Several nodes may find
// the same.
type AuditStats struct {
	Overadmitted uint64 // units spent beyond limits
	Windows      uint64 // windows that ended and were summed up
	Skipped      uint64 // windows that ended and could not be summed up
	Contested    uint64 // of Windows, those in which this node refused a request
	Unused       uint64 // millionths of their limits that these left unused, summed up
	// RecentContested and RecentUnused cover only the last five to ten minutes.
	RecentContested, RecentUnused uint64
}

// WaitBounds are the upper bounds of Stats.WaitTimes.
var WaitBounds = [...]time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2 * time.Millisecond, 4 * time.Millisecond,
	6 * time.Millisecond, 10 * time.Millisecond, 15 * time.Millisecond, 20 * time.Millisecond, 30 * time.Millisecond,
}

// waitTimes is a histogram of waits.
type waitTimes struct {
	counts [len(WaitBounds) + 1]atomic.Uint64
	nanos  atomic.Int64
}

func (w *waitTimes) observe(d time.Duration) {
	i := 0
	for i < len(WaitBounds) && d > WaitBounds[i] {
		i++
	}
	w.counts[i].Add(1)
	w.nanos.Add(int64(d))
}

// recent tells what was added of late: since it was last turned, or the time before.
type recent struct {
	mu             sync.Mutex
	turned         int64 // monotonic
	last, previous AuditStats
}

// recentNanos is how often recent is turned.
const recentNanos = int64(300e9)

func (r *recent) turn(mono int64, now func() AuditStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if mono-r.turned < recentNanos {
		return
	}
	r.turned, r.previous, r.last = mono, r.last, now()
}

func (r *recent) since(a *AuditStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a.RecentContested, a.RecentUnused = a.Contested-r.previous.Contested, a.Unused-r.previous.Unused
}

// Stats sums up the counters. It locks every shard in turn.
func (l *Limiter) Stats() Stats {
	led := l.ledger
	s := Stats{
		Waits: l.waits.Load(), WaitTimeouts: l.timeouts.Load(), PacketsReceived: l.packetsIn.Load(),
		WaitTime:      time.Duration(l.waitTimes.nanos.Load()),
		BytesReceived: l.bytesIn.Load(), PacketsRefused: led.Malformed.Load(), PacketsForeign: led.Foreign.Load(),
		GossipPackets: l.gossipPackets.Load(), GossipBytes: l.gossipBytes.Load(),
		TransferPackets: l.transferPackets.Load(), TransferBytes: l.transferBytes.Load(),
		MarkMillis: led.HighWaterMillis(), MarkFailing: l.highWaterFailing.Load(), Incarnation: led.Inc,
		Debts: l.collector.Debts.Count(), DebtsEvicted: l.collector.Debts.Evicted.Load(),
	}
	for i := range s.WaitTimes {
		s.WaitTimes[i] = l.waitTimes.counts[i].Load()
	}
	var given, received uint64
	for i := range led.Shards {
		sh := &led.Shards[i]
		sh.Mu.Lock()
		s.Admitted += sh.Stats.Admitted
		s.Refused += sh.Stats.Refused
		s.Undecided += sh.Stats.Undecided
		s.Asks += sh.Stats.Asks
		s.AsksAnswered += sh.Stats.AsksAnswered
		s.AsksUnanswered += sh.Stats.AsksUnanswered
		s.Answers += sh.Stats.Answers
		given += sh.Stats.Given
		received += sh.Stats.Received
		s.OverflowDecisions += sh.Stats.Overflow
		s.OverflowFull += sh.Stats.OverflowFull
		s.Audit.add(&sh.Stats.Audit)
		s.Buckets += sh.Live
		s.OverflowCells += len(sh.Overflows)
		sh.Mu.Unlock()
	}
	s.UnitsGiven, s.UnitsReceived = given/rule.Unit, received/rule.Unit
	l.recent.since(&s.Audit)
	if led.Records != nil {
		s.RecordsUsed, s.Records = led.Records.Usage()
	}
	now := l.instant().Millis
	s.GoneUntilMillis, s.Held = led.GoneUntil(now), !led.History.Load().Allows(now)
	v := led.View.Load()
	s.HorizonMillis = v.Horizon
	s.Leaving, s.Inherited = l.left.Load(), len(v.InheritedLeaves)
	if n := len(v.Rosters); n > 0 {
		s.RosterIndex, s.RosterNodes = v.Rosters[n-1].Index, len(v.Rosters[n-1].Peers)
	}
	return s
}

func (a *AuditStats) add(s *table.AuditStats) {
	a.Overadmitted += (s.Over + rule.Unit - 1) / rule.Unit
	a.Windows += s.Windows
	a.Skipped += s.Inexact
	a.Contested += s.Contested
	a.Unused += s.Unused
}

// audited is what the auditor found so far.
func (l *Limiter) audited() (a AuditStats) {
	for i := range l.ledger.Shards {
		sh := &l.ledger.Shards[i]
		sh.Mu.Lock()
		a.add(&sh.Stats.Audit)
		sh.Mu.Unlock()
	}
	return a
}

// PeerStats is what is known of another node from its packets.
type PeerStats struct {
	Node             string
	Incarnation      uint64 // 0: never heard
	ClockAheadMillis int64  // how far its clock was ahead of this node's when last heard, minus the packet's travel time
	Silent           bool   // it left asks unanswered and is not asked for now
	// Unheard is the time since the peer's last packet, or since it got a share if that was later. Every node sends something
	// at least every 200 ms, or every second if it has more than 16 peers.
	Unheard time.Duration
}

// Peers lists the other nodes that hold shares under the newest rosters.
func (l *Limiter) Peers() []PeerStats {
	to := l.ledger.GossipPeers()
	out := make([]PeerStats, len(to))
	mono := l.instant().Mono
	for i, p := range to {
		peer := l.ledger.Peers.At(p)
		out[i] = PeerStats{
			Node: peer.ID, Incarnation: peer.Inc.Load(), ClockAheadMillis: peer.Ahead.Load(), Silent: peer.Suspect(mono),
			Unheard: time.Duration(max(mono-max(peer.HeardAt.Load(), peer.AwaitedAt.Load()), 0)),
		}
	}
	return out
}
