package wire

import (
	"math/bits"

	"sluice/limiter/internal/rule"
)

// SentSubwindows is the number of subwindows that a gossip update covers: a sliding window and its tail.
const SentSubwindows = rule.MaxReach

// Counters is a node's report about its own use of one bucket. Peers use the report to choose whom to ask for a loan, to compute
// the remaining units, and to see when asking is pointless. The report never gives a right to spend.
type Counters struct {
	N     int64 // the number of the newest subwindow in the report
	Limit int64 // the rule's limit in units, as the node knows it
	Base  int64 // the share, in milliunits, that the node can use in subwindow N
	// Wait is the number of subwindows, counted from subwindow N, until the node can use its full share. It is 0 unless a restart
	// or a roster change holds back some of the share.
	Wait uint8
	// Lost is true if the node has no share in subwindow N because it cannot prove how much it has spent.
	Lost bool
	// Inexact has bit i set if the auditor must skip subwindow N−i, for example after a refund.
	Inexact uint32
	// Ages is the number of leading elements of Subwindows that are in use. The remaining elements are zero.
	Ages int
	// Subwindows[i] holds the counts of subwindow N−i, in milliunits. Net is used + given − received. The counts of a tail
	// leave out what has expired.
	Subwindows [SentSubwindows]struct{ Used, Net int64 }
	// Oldest and Newest are hints: the times of the node's oldest admission that still counts, and of its newest. Each is in
	// milliseconds since the start of the tail, plus 1, or 0 if it is unknown. Only a strict sliding window has hints.
	Oldest, Newest int64
}

// AllInexact has one bit set for each subwindow of a gossip update. In Counters.Inexact, it makes the auditor skip them all.
// Packets also use such bit masks to name other sets of subwindows, and no valid mask is greater than AllInexact.
const AllInexact = 1<<SentSubwindows - 1

// Set stores the counts of the subwindow with the number c.N−age, in milliunits: what the node used, and its net (used + given −
// received). It does nothing if both counts are 0.
func (c *Counters) Set(age, used, net int64) {
	if used != 0 || net != 0 {
		c.Subwindows[age].Used = used
		c.Subwindows[age].Net = net
		c.Ages = max(c.Ages, int(age)+1)
	}
}

// Raise raises the counts of subwindow n to at least used and net, in milliunits. The auditor then skips all subwindows.
func (c *Counters) Raise(n, used, net int64) {
	if n > c.N {
		old := *c
		*c = Counters{N: n, Limit: old.Limit}
		for age := range min(int64(old.Ages), SentSubwindows-(n-old.N)) {
			c.Set(age+n-old.N, old.Subwindows[age].Used, old.Subwindows[age].Net)
		}
	}
	if age := c.N - n; age < SentSubwindows {
		c.Set(age, max(used, c.Subwindows[age].Used), max(net, c.Subwindows[age].Net))
	}
	c.Inexact = AllInexact
}

// SumWindow adds up the window that ends with subwindow n. A subwindow's net is the share that it consumed: used + given −
// received. The three results are in milliunits:
//   - "used" is the amount spent in the whole window.
//   - "load" is the sum of the nets of the window's subwindows before n. A negative net counts as 0.
//   - "net" is the net of subwindow n itself.
func (c *Counters) SumWindow(g rule.Grid, n int64) (used, load, net int64) {
	for age := max(c.N-n, 0); age < min(c.N-n+g.Reach(), int64(c.Ages)); age++ {
		p := &c.Subwindows[age]
		used += p.Used
		if c.N-age == n {
			net = p.Net
		} else {
			load += max(p.Net, 0)
		}
	}
	return used, load, net
}

// TransferCounter is the total that one node (the donor) has given to another in one subwindow of one bucket. Only the donor
// raises the total. The receiver keeps the highest value that it has seen, so lost, repeated and reordered packets do no harm.
// One of the two nodes is always this node. If either node restarts, a new counter begins.
type TransferCounter struct {
	Value int64  // the total in milliunits
	Inc   uint64 // the other node's incarnation, which rises with each start of its process
	Peer  uint16 // the other node's index in the peer table
	Out   bool   // true if this node is the donor
	Kind  TransferKind
	After uint8 // for a TransferGrant in subwindow n, the receiver may use the units from subwindow n+After on; 0 for a loan
}

// TransferKind says why units move between nodes. The zero value is a loan, or the return of a loan.
type TransferKind uint8

// TransferGrant marks a transfer of unspent units after a roster change. The donor's share has shrunk, and the receiver's share
// has grown. See stranded.go in package window.
const TransferGrant TransferKind = 1

// TransferRelease marks borrowed units that were spent a window ago, so that they no longer count against the lender. See tail.go in
// package window.
const TransferRelease TransferKind = 2

// IsGivenRelease reports whether c counts releases from this node to a peer.
func (c TransferCounter) IsGivenRelease() bool { return c.Kind == TransferRelease && c.Out }

// DenseWidth returns how many bits the largest of c's counts of used units needs. Idle buckets can store each of these counts in
// that many bits (see packed_dense.go in package table). The result is 0 if that encoding cannot hold c or would save no space.
func (c *Counters) DenseWidth() int {
	var all int64
	inUse := 0
	for _, p := range c.Subwindows[:c.Ages] {
		if p.Used%rule.Unit != 0 {
			return 0
		}
		all |= p.Used / rule.Unit
		inUse += int(rule.Bit(p.Used != 0))
	}
	width := bits.Len64(uint64(all))
	if width > 8 || (c.Ages*width+7)/8 >= inUse {
		return 0
	}
	return width
}
