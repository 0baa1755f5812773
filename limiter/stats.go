package limiter

import (
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Stats holds the limiter's metrics. The counters begin at 0 when the limiter is opened.
type Stats struct {
	Admitted, Refused, Undecided uint64 // the number of charges, by the outcome of their request
	Waits                        uint64 // requests that waited for a loan
	WaitTimeouts                 uint64 // requests that waited until their time was up
	WaitsSkipped                 uint64 // always 0; the field remains for compatibility
	// WaitTimes is a histogram of the waits. Element i counts the waits that were longer than WaitBounds[i−1] and at most
	// WaitBounds[i]. The last element counts all longer waits.
	WaitTimes                  [len(WaitBounds) + 1]uint64
	WaitTime                   time.Duration // the total duration of all waits
	Asks                       uint64        // asks (requests for a loan) that this node sent
	AsksUnanswered             uint64        // requests for a loan that peers did not answer in time
	AsksAnswered               uint64        // peers' requests for a loan that this node answered
	Answers                    uint64        // answers to this node's requests for a loan, including late ones
	UnitsGiven, UnitsReceived  uint64        // whole units that this node transferred to peers, and received from peers
	PacketsReceived            uint64
	BytesReceived              uint64
	PacketsRefused             uint64 // packets dropped for an unknown version, a wrong length or values out of range
	PacketsForeign             uint64 // well-formed packets dropped because they named a wrong sender or receiver
	GossipPackets, GossipBytes uint64 // traffic sent for counter updates, heartbeats and debts
	TransferPackets            uint64 // packets sent for loans, such as asks and answers
	TransferBytes              uint64 // the total length of the packets that TransferPackets counts
	OverflowDecisions          uint64 // decisions that used a shared overflow bucket, because memory was full
	OverflowFull               uint64 // decisions that found no room, neither in the tenant's part nor in an overflow bucket
	DebtsEvicted               uint64 // unpaid debts that were dropped because the table of debts was full
	Debts                      int    // debts that this node knows of, one for each bucket and owing node
	Buckets                    int    // buckets in memory, not counting overflow buckets
	OverflowCells              int    // overflow buckets in memory
	RecordsUsed, Records       int    // the used slots and all slots of the records file
	MarkMillis                 int64  // the high-water mark in Unix milliseconds; the node decides nothing after it
	MarkFailing                bool   // true if the high-water mark cannot be written, so that decisions will stop
	// GoneUntilMillis is normally 0. If the clock has jumped back into windows whose counters the node has already dropped, the
	// node cannot decide in them. GoneUntilMillis then says when it can decide again, in Unix milliseconds. That time depends on
	// the window's length; this value assumes a window of one minute.
	GoneUntilMillis int64
	// Held is true while the node decides nothing, because it must first write its clock's time to disk. That happens if the
	// clock has passed the high-water mark, or has jumped.
	Held          bool
	HorizonMillis int64  // the newest State.HorizonMillis that SetState has received
	RosterIndex   uint64 // the log index of the newest roster
	RosterNodes   int    // the number of nodes in the newest roster
	Incarnation   uint64
	Leaving       bool // true if this node is leaving permanently and no longer decides
	Inherited     int  // the number of departed nodes whose shares this node holds in windows that may be open
	Audit         AuditStats
}

// AuditStats holds the findings of this node's auditor. The auditor adds up all nodes' spending in each window, and compares the
// sum with the limit. Several nodes may audit the same window, so their findings can overlap.
type AuditStats struct {
	Overadmitted uint64 // units that the cluster admitted beyond the limits
	Windows      uint64 // ended windows that the auditor added up
	Skipped      uint64 // ended windows that the auditor skipped, as after a restart or a refund
	Contested    uint64 // audited windows in which this node refused a request
	Unused       uint64 // the limit's unused fraction in millionths, summed over the audited windows with a refusal
	// RecentContested and RecentUnused are like Contested and Unused, but cover only the last five to ten minutes.
	RecentContested, RecentUnused uint64
}

// WaitBounds are the upper bounds of the histogram Stats.WaitTimes.
var WaitBounds = [...]time.Duration{
	250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond, 2 * time.Millisecond, 4 * time.Millisecond,
	6 * time.Millisecond, 10 * time.Millisecond, 15 * time.Millisecond, 20 * time.Millisecond, 30 * time.Millisecond,
}

// waitTimes is a histogram of how long requests waited. Its bounds are WaitBounds.
type waitTimes struct {
	counts [len(WaitBounds) + 1]atomic.Uint64
	nanos  atomic.Int64 // the total duration of all waits
}

func (w *waitTimes) observe(d time.Duration) {
	i := 0
	for i < len(WaitBounds) && d > WaitBounds[i] {
		i++
	}
	w.counts[i].Add(1)
	w.nanos.Add(int64(d))
}

// recent keeps two snapshots of the auditor's counters. Stats uses them to compute the increase in the last five to ten minutes.
type recent struct {
	mu             sync.Mutex
	turned         int64      // when the last snapshot was taken, in monotonic nanoseconds
	last, previous AuditStats // the newest snapshot, and the one before it
}

// recentNanos is the time between two snapshots of the auditor's counters.
const recentNanos = int64(300e9)

// turn takes a new snapshot of the auditor's counters if the last one is at least recentNanos old. The parameter mono is the
// monotonic time, and the function current reads the counters.
func (r *recent) turn(mono int64, current func() AuditStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if mono-r.turned < recentNanos {
		return
	}
	r.turned, r.previous, r.last = mono, r.last, current()
}

// since fills in a.RecentContested and a.RecentUnused. It sets them to how much a.Contested and a.Unused have grown since r's
// older snapshot, which is five to ten minutes old.
func (r *recent) since(a *AuditStats) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a.RecentContested, a.RecentUnused = a.Contested-r.previous.Contested, a.Unused-r.previous.Unused
}

// Stats returns the current metrics. It locks each shard in turn.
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

// audited returns the auditor's findings so far, summed over all shards.
func (l *Limiter) audited() (a AuditStats) {
	for i := range l.ledger.Shards {
		sh := &l.ledger.Shards[i]
		sh.Mu.Lock()
		a.add(&sh.Stats.Audit)
		sh.Mu.Unlock()
	}
	return a
}

// PeerStats holds what this node has learned about a peer from the peer's packets.
type PeerStats struct {
	Node string
	// Incarnation is the number of the peer's process, which rises with each start. It is 0 if no packet has arrived from the
	// peer.
	Incarnation uint64
	// ClockAheadMillis is the timestamp of the peer's last packet minus this node's clock at the packet's arrival. If the peer's
	// clock is 10 ms ahead and the packet took 2 ms, the value is 8.
	ClockAheadMillis int64
	// Silent is true if the peer has left requests for loans unanswered, so that this node does not borrow from it for now.
	Silent bool
	// Unheard is the time since the peer's last packet, or since the peer got a share if that was later. A busy node sends a
	// packet to each peer about every 200 ms, and an idle node at least every 500 ms. With more than 16 peers, the interval is
	// one second.
	Unheard time.Duration
}

// Peers returns the other nodes that hold shares under the two newest rosters.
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
