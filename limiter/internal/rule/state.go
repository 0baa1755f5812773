package rule

import (
	"slices"
	"time"
)

// Isolation selects what a node does in windows that begin beyond its horizon. The horizon is the time up to which the leader
// has promised that the roster does not change. It stops advancing on a node that is cut off from the cluster's log.
type Isolation uint8

const (
	// Strict makes the node decide no request in a window that begins beyond its horizon: the outcome is Undecided. So a node
	// that is cut off opens no new window, and the limit always holds.
	Strict Isolation = 0
	// Available lets the node keep spending its share under the newest roster that it knows. The limit can then be exceeded, by
	// at most the shares of the nodes that are cut off.
	Available Isolation = 1
)

// Roster is one version of the list of nodes that hold shares. Each window uses the roster that is in force when the window
// begins.
type Roster struct {
	// Index is the index of the log entry that set the roster. A later roster has a higher index.
	Index uint64
	// FromMillis is when the roster takes effect, in Unix milliseconds, or 0 for a cluster's first roster. It is the horizon that
	// was in force when the roster was committed. No node can have opened a window beyond that horizon under the old roster.
	FromMillis int64
	Nodes      []string
	// Whole is true if a limit or a burst of up to 3 lies whole on one node, which the bucket's ID chooses. Set it only if all
	// nodes know this field.
	Whole bool
}

// Reset describes the latest reset of a bucket. A reset gives the bucket a new ID, under which it counts from zero. The time
// under that ID is called a generation.
type Reset struct {
	Bucket     BucketID // the original ID, as Limiter.Bucket returns it
	Generation uint64   // the index of the log entry that reset the bucket
	// UntilMillis is when the bucket returns to its original ID, in Unix milliseconds, or 0 if no such time is set. Windows that
	// begin at or after UntilMillis use the original ID. The value must be the horizon that is in force when the value is
	// committed to the log. Then no node has opened such a window yet.
	UntilMillis int64
	// EarlierMillis is the highest UntilMillis of the bucket's earlier resets, or 0 if none of them had one.
	EarlierMillis int64
}

// Leave records that a node has left permanently, and which node holds its shares now.
type Leave struct {
	// Index is the index of the leave's log entry. A later leave has a higher index.
	Index uint64
	// Leaver is the ID of the node that left.
	Leaver string
	// Heir is the ID of the node that took over the leaver's shares. If the heir has left too, its own heir holds them.
	Heir string
	// MarkMillis is the leaver's high-water mark in Unix milliseconds. The leaver did not act in any window that begins later.
	MarkMillis int64
	// List is the SHA-256 of the leaver's handoff (its counts), which the heir has stored. It is the same value as HandoffSummary.List.
	// It is zero if the leaver was removed without a handoff. Its shares are then lost in all windows that begin by MarkMillis.
	List [32]byte
}

// State is the part of the replicated state that the limiter uses. The horizon, the rosters and the leaves must be read at the
// same log index. The resets must be read at that index or a later one.
type State struct {
	// HorizonMillis is the newest horizon that this node has applied, in Unix milliseconds. The roster does not change before
	// that time. A node has a share only in windows that begin before the horizon.
	HorizonMillis int64
	// Rosters holds the rosters that are still needed, oldest first. A roster is needed until its last window, and the window
	// after that, have ended.
	Rosters []Roster
	// Resets holds the resets in force, one per bucket, always in the same order.
	Resets []Reset
	// Leaves holds the departures that still matter, oldest first. A departure matters while the departed node is in one of the
	// Rosters. If that node's heir has left too, the heir's departure also matters, and so on.
	Leaves []Leave
	// Losses holds the missing counters that nodes have reported, at most one element for each node.
	Losses []Loss
	// Refill is the log index of the latest order to fill all token buckets, or 0. A restarted node obeys an order only if it had
	// reported its Loss before, so it never obeys one twice.
	Refill uint64
	// StandIns has at most one element for each node. It must be read at the same log index as the horizon.
	StandIns []StandIn
	// Strict is true from level 16 on. A sliding window then keeps its limit in every span of one window, not only in 16
	// consecutive subwindows. That needs packets which earlier versions cannot read.
	Strict bool
}

// Grid returns the grid on which the cluster counts the rule's windows.
func (s *State) Grid(rl *Rule) Grid { return GridOf(rl).WithTail(s.Strict) }

// Transport carries packets to other nodes. Delivery is best effort: packets may be lost, repeated or reordered.
type Transport interface {
	// Send sends packet, which has at most MaxPacket bytes, to node. Send must not block and must not retain packet. The
	// limiter calls it from any goroutine, but never while it holds a lock.
	Send(node string, packet []byte)
}

const (
	// MaxPacket is the maximum length, in bytes, of a packet that the limiter sends.
	MaxPacket = 1200
	// DefaultGossipInterval is the default time between two rounds of updates to the peers.
	DefaultGossipInterval = 50 * time.Millisecond
	// DefaultGossipBytes is the default budget for a node's updates, in bytes per second.
	DefaultGossipBytes = 3 << 18
)

// Idle returns the percentage of the rule's limit that no node can spend at the time ms, because it belongs to nodes that are
// gone. A node is gone if neither it nor its heir is in the newest roster. The result untilMillis is when the whole limit is
// usable again. Times are Unix milliseconds. Both results are 0 if the whole limit is usable, and for token buckets.
func (s State) Idle(rule Rule, ms int64) (percent int, untilMillis int64) {
	if len(s.Rosters) == 0 || !ValidRule(&rule) || rule.Algorithm == TokenBucket {
		return 0, 0
	}
	g, present := s.Grid(&rule), s.Rosters[len(s.Rosters)-1].Nodes
	now := g.At(ms)
	for i, r := range s.Rosters[:len(s.Rosters)-1] {
		last := g.At(s.Rosters[i+1].FromMillis - 1) // the last subwindow that begins before the next roster replaces r
		if g.Begin(last+1) < s.Rosters[i+1].FromMillis {
			last++
		}
		if last < g.First(now) || g.Begin(min(last, now)) < r.FromMillis {
			continue // r governs no subwindow of the open window
		}
		gone := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool {
			return slices.Contains(present, FinalHeir(s.Leaves, node))
		})
		if len(gone) > 0 {
			percent = max(percent, 100*len(gone)/len(r.Nodes), 1)
			untilMillis = g.End(g.Last(last))
		}
	}
	return percent, untilMillis
}

// FinalHeir returns the ID of the node that now holds the given node's shares. If the given node has not left, FinalHeir returns
// its own ID.
func FinalHeir(leaves []Leave, node string) string {
	// An heir may have left in turn, so follow the chain. The loop is bounded in case of a cycle, which a valid log never has.
	for range leaves {
		i := slices.IndexFunc(leaves, func(f Leave) bool { return f.Leaver == node })
		if i < 0 {
			break
		}
		node = leaves[i].Heir
	}
	return node
}
