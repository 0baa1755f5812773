package wire

import (
	"math/bits"

	"sluice/limiter/internal/rule"
)

// SentSubwindows is the number of subwindows that a gossip update covers: one more than a sliding window has. The extra one
// serves a receiver whose clock is behind. For example, a sender in subwindow 20 counts 5 to 20, but a receiver still in
// subwindow 19 needs 4 to 19.
const SentSubwindows = rule.SlidingSubwindows + 1

// Counters is a node's report about its own use of one bucket. Peers use the report to choose whom to ask for a loan, to compute
// the remaining units, and to see when asking is pointless. The report never gives a right to spend.
type Counters struct {
	N     int64 // the number of the newest subwindow in the report
	Limit int64 // the rule's limit in units, as the node knows it
	Base  int64 // the share, in milliunits, that the node can use in subwindow N
	// Wait tells when the node has its full share: in subwindow N+Wait. It is 0 unless a restart or a roster change holds back
	// some of the share.
	Wait uint8
	// Lost is true if the node has no share in subwindow N because it cannot prove how much it has spent.
	Lost bool
	// Inexact has bit i set if the auditor must skip subwindow N−i, for example after a refund.
	Inexact uint32
	// Ages is the number of leading elements of Subwindows that are in use. The remaining elements are zero.
	Ages int
	// Subwindows[i] holds the counts of subwindow N−i, in milliunits. Net is used + given − received.
	Subwindows [SentSubwindows]struct{ Used, Net int64 }
}

// AllInexact is the value of Counters.Inexact in which every subwindow's bit is set. It is also the highest valid value of any
// set of subwindows in a packet.
const AllInexact = 1<<SentSubwindows - 1

// Set stores the counts of subwindow c.N−age, in milliunits. It does nothing if both counts are 0.
func (c *Counters) Set(age, used, net int64) {
	if used != 0 || net != 0 {
		c.Subwindows[age].Used, c.Subwindows[age].Net, c.Ages = used, net, max(c.Ages, int(age)+1)
	}
}

// SumWindow adds up the window that ends with subwindow n. A subwindow's net is used + given − received. The results are in
// milliunits:
//   - used is the amount spent in the whole window.
//   - load is the sum of the nets of the subwindows before n, with negative nets counted as 0.
//   - net is the net of subwindow n itself.
func (c *Counters) SumWindow(g rule.Grid, n int64) (used, load, net int64) {
	for age := max(c.N-n, 0); age < min(c.N-n+g.Subwindows, int64(c.Ages)); age++ {
		p := &c.Subwindows[age]
		if used += p.Used; c.N-age == n {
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
	After uint8 // the delay, in subwindows, before the receiver may use a TransferGrant; 0 for a loan
}

// TransferKind says why units move between nodes. The zero value is a loan, or the return of a loan.
type TransferKind uint8

// TransferGrant marks a transfer of unspent units after a roster change. The donor's share has shrunk, and the receiver's share
// has grown. See stranded.go in package window.
const TransferGrant TransferKind = 1

// DenseWidth returns the bits per subwindow that c's used counts need in the dense form. That form is a compact encoding for idle
// buckets (see packed_dense.go in package table). The result is 0 if the form cannot hold c or would save no space.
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
