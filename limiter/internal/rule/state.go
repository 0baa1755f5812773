package rule

import (
	"slices"
	"time"
)

// Isolation says what a node does in windows that begin beyond its horizon.
type Isolation uint8

const (
	// Strict answers Undecided in such windows: a node that is cut off from the cluster's log opens no new window. The limit
	// always holds.
	Strict Isolation = 0
	// Available continues with the base share of the newest roster known. The excess is at most the base shares of the nodes
	// that are cut off.
	Available Isolation = 1
)

// Roster is one version of the list of nodes that hold shares. It governs the windows that begin at or after
// FromMillis, up to the next roster's.
type Roster struct {
	Index      uint64 // of its log entry; a later roster's is greater
	FromMillis int64  // Unix milliseconds: the greatest horizon before it in the log; 0 for the first of a cluster
	Nodes      []string
}

// Reset is the present generation of a bucket.
type Reset struct {
	Bucket     BucketID // as Limiter.Bucket names it
	Generation uint64   // the index of the log entry that reset it
	// UntilMillis, if not 0, is when that generation ends: windows that begin then or later (Unix milliseconds) count
	// under the first name again. It must be the greatest horizon before its entry in the log.
	UntilMillis int64
	// EarlierMillis is the greatest UntilMillis of the previous generations, 0 for none.
	EarlierMillis int64
}

// Leave records that a node has left permanently, and which node holds its shares now.
type Leave struct {
	Index      uint64 // of its log entry; a later leave's is greater
	Leaver     string
	Heir       string   // if the heir has left too, its own heir holds these shares
	MarkMillis int64    // the leaver acted in no window that begins later
	List       [32]byte // names the list that the heir stored (Bequest.List)
}

// State is the part of the replicated state that the ledger uses. Horizon, rosters and leaves must be read at one log index,
// resets at that one or a later one.
type State struct {
	// Downgradable has no effect.
	//
	// Deprecated: Every version that a node can go back to reads the same records.
	Downgradable bool
	// HorizonMillis is the newest horizon applied here, in Unix milliseconds: a node has a base share only in windows
	// that begin before it.
	HorizonMillis int64
	// Rosters lists, oldest first, every roster that governs a window that may be open, or the window before such a one.
	Rosters []Roster
	// Resets lists the resets in force, one per bucket, always in the same order.
	Resets []Reset
	// Leaves lists, oldest first, every leave whose leaver is in one of the rosters or is the heir of such a leaver.
	Leaves []Leave
}

// Transport carries packets to other nodes: best effort, so loss, repetition and reordering are expected.
type Transport interface {
	// Send hands packet (at most MaxPacket bytes) to node. It must not block and must not keep packet. It is called from
	// any goroutine, never with a lock held.
	Send(node string, packet []byte)
}

// MaxPacket is the greatest length of a packet that the limiter sends.
const MaxPacket = 1200

// Idle returns the percentage of a limit that belongs to nodes which are in the newest roster no more, and have no heir there.
// It also returns when that ends, in Unix milliseconds. Both are 0 if no share is idle at ms.
func (s State) Idle(rule Rule, ms int64) (percent int, untilMillis int64) {
	if len(s.Rosters) == 0 || !ValidRule(&rule) || rule.Algorithm == TokenBucket {
		return 0, 0
	}
	g, present := GridOf(&rule), s.Rosters[len(s.Rosters)-1].Nodes
	now := g.At(ms)
	for i, r := range s.Rosters[:len(s.Rosters)-1] {
		last := g.At(s.Rosters[i+1].FromMillis - 1) // of the parts that r governs
		if g.Begin(last+1) < s.Rosters[i+1].FromMillis {
			last++
		}
		if last < g.First(now) || g.Begin(min(last, now)) < r.FromMillis {
			continue
		}
		gone := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { return slices.Contains(present, FinalHeir(s.Leaves, node)) })
		if len(gone) > 0 {
			percent, untilMillis = max(percent, 100*len(gone)/len(r.Nodes), 1), g.End(g.Last(last))
		}
	}
	return percent, untilMillis
}

// FinalHeir is the node that has a node's shares now, itself if it did not leave.
func FinalHeir(leaves []Leave, node string) string {
	for range leaves { // heirs that left have heirs in turn; the bound is for a state that no log makes
		i := slices.IndexFunc(leaves, func(f Leave) bool { return f.Leaver == node })
		if i < 0 {
			break
		}
		node = leaves[i].Heir
	}
	return node
}

const (
	DefaultGossipInterval = 50 * time.Millisecond
	DefaultGossipBytes    = 3 << 18
)
