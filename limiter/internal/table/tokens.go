package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Tokens is this node's portion of a token bucket. The most tokens that a node can hold is its capacity. The nodes' capacities
// add up to at most the burst, and their refill rates add up to at most the rule's rate. So in any period t, the cluster admits
// at most burst + rate · t.
//
// When the rule changes, the bucket refills at the lower of the old and the new rate. What was spent stays spent under another
// burst. So the bound above still holds, with the highest limit and burst that were in force.
//
// The burst is divided in thousandths of a token: with a burst of 1, three nodes hold a third of a token each. If only whole
// tokens were divided, one node would get that token and the whole rate. Each node's rate would then depend on the burst. So two
// nodes that know different bursts, as during a rule change, could together refill faster than the limit allows.
type Tokens struct {
	// Content is the amount of tokens that this node holds, in milliunits (thousandths of a token).
	Content int64
	// Frac carries the remainder of the last refill over to the next one. The remainder is less than one milliunit: it is Frac
	// divided by the window's length in nanoseconds.
	Frac int64
	// At is the time up to which the bucket has been refilled, in monotonic nanoseconds.
	At int64
	// Limit is the rule's limit at the last refill, in units per window.
	Limit int64
	// Burst is the rule's burst at the last refill, in units.
	Burst int64
	// Spent becomes true when tokens are spent or lent. It becomes false once the bucket is known to be full again, like a new
	// one.
	Spent bool
	// SpentAt is the latest time at which tokens were spent or lent, the rule changed, or Highest fell, in monotonic nanoseconds. It is valid if
	// Spent is true.
	SpentAt int64
	// SpentLimit is the limit that was in force at SpentAt.
	SpentLimit int64
	// Highest is the burst up to which the bucket is spent: raising Burst adds only the tokens above it. It exceeds Burst if more
	// was spent than a lowered burst holds (see tokenbucket/change.go).
	Highest int64
	// Due is set only in an overflow bucket, which counts many clients together. Their rules can refill at different speeds. Due
	// is the monotonic time by which all these clients would have a full bucket again, had each been counted alone.
	Due int64
	// Missing is the number of milliunits that this node's portion of the bucket lacks to be full.
	Missing int64
	// Filled is a running total of the milliunits that have been refilled (all decreases of the field Missing). A refund uses it
	// to leave out tokens that have already come back. For example, a request takes 5 tokens from a full bucket, and 3 are
	// refilled. A refund then returns only 2.
	Filled int64
	// Spilled is how long the portion was last full, in nanoseconds, excluding time whose refill a peer has claimed. Packing drops
	// it, unless the portion is still full.
	Spilled int64
	// SpillEnded is how long before At that period ended, in nanoseconds.
	SpillEnded int64
	// Birth is a serial number that is unique among the token buckets of this process. It is never 0.
	Birth int64
	// Generation identifies the latest reset for which this bucket was emptied. After a reset, the client's requests go to a
	// temporary bucket for a while, and then return to this one. This bucket does not know what was spent meanwhile, so it is
	// emptied at that point. Generation keeps it from being emptied twice for the same reset.
	Generation uint64
	// Counted is the number of units admitted since CountFrom. The auditor uses it (see tokenbucket/audit.go).
	Counted int64
	// CountFrom is when the count in the field Counted began, in monotonic nanoseconds. It is rounded to whole milliseconds
	// (wire.TickNanos). A time in the future means that counting is paused until then.
	CountFrom int64
	// Loans is nil until the bucket needs state about peers.
	Loans *TokenLoans
}

// TokenLoans holds a token bucket's state about peers. It is a separate struct, so that purely local buckets stay small.
type TokenLoans struct {
	// In holds the leases that this node has borrowed.
	In []Lease
	// Out holds the leases that this node has given to peers.
	Out []Lease
	// Peers holds each peer's last report on the bucket, sorted by the peer's number.
	Peers []PeerTokens
	// InBorrowers is true while the bucket is in Shard.Borrowers, the list of buckets that may have borrowed tokens to give back.
	InBorrowers bool
	// Outdated is true if the rule has changed, and the peers have not been told yet. Packing drops it.
	Outdated bool
	// Collection is zero unless the burst was lowered below what a node had spent. Packing drops it.
	Collection Collection
	// FailedBorrows counts how many times in a row this node failed to borrow enough for a request (see tokenbucket/contest.go).
	FailedBorrows uint8
	// YieldTo is the end of a pause in borrowing, in monotonic nanoseconds. A node pauses after it has failed to borrow enough
	// for a request, so that the nodes do not keep competing for the same tokens.
	YieldTo int64
}

// Collection moves tokens to a node that has spent more than its share of a lowered burst (see tokenbucket/collect.go).
type Collection struct {
	Due   int64 // the milliunits that this node asks its peers for
	Left  int64 // the milliunits that the client may spend here meanwhile
	Until int64 // in monotonic nanoseconds
}

// Lease is a temporary loan of tokens. It also moves that much of the bucket's capacity (the room for tokens) to the borrower.
// Each node ends the lease by its own clock: the borrower after 1 s, and the lender after 1.25 s. So the two nodes never have the
// tokens or the capacity at once. Each request for a loan yields at most one lease.
type Lease struct {
	Amount int64  // the amount lent, in milliunits
	End    int64  // the end of the lease on this node, in monotonic nanoseconds
	Inc    uint64 // the number of the borrower's process, which rises with each restart; set only on the lender
	Seq    uint64 // the sequence number of the borrower's request for the lease
	Peer   uint16 // the number of the other node in Table.Peers
}

// EnsureLoans returns tk.Loans, and allocates it if it is nil.
func (tk *Tokens) EnsureLoans() *TokenLoans {
	if tk.Loans == nil {
		tk.Loans = &TokenLoans{}
	}
	return tk.Loans
}

// PeerTokens holds a peer's last report on its portion of a token bucket. It also tracks the requests for a lease between this node
// and that peer. A report helps to choose whom to ask. It never gives this node a right to spend.
type PeerTokens struct {
	// Content is the amount of tokens that the peer reported holding, in milliunits.
	Content int64
	// Heard is when the report arrived, in this node's monotonic nanoseconds, rounded up to a multiple of wire.TickNanos.
	Heard int64
	// Inc is the number of the peer's process that sent the report. The number rises with each restart of the peer.
	Inc uint64
	// Seq is the sequence number of the packet that carried the report. It is 0 if the peer has not reported yet.
	Seq uint64
	// AskSeq is the sequence number of this node's unanswered request for a lease from the peer, or 0 if there is none.
	AskSeq uint64
	// AskMono is when the unanswered request for a lease was first sent, in monotonic nanoseconds. The lease's duration counts
	// from this time.
	AskMono int64
	// AskSent is when the unanswered request for a lease was last sent or repeated, in monotonic nanoseconds.
	AskSent int64
	// AskWant is the number of milliunits that the unanswered request for a lease asks for.
	AskWant int64
	// AskSilent is true once the unanswered request for a lease has been counted as overdue, so that it is not counted twice.
	AskSilent bool
	// Replaced is the sequence number of an unanswered request for a lease that a newer request has replaced. If a lease still
	// arrives for the old request, this node gives it back.
	Replaced uint64
	// ClaimedAt is Seq plus 1 as of this node's unanswered claim of the peer's refill, or 0 if there is none. A packet with at least
	// this number had not arrived by then.
	ClaimedAt uint64
	// ServedInc is the number of the peer's process that sent the request in ServedSeq. It rises with each restart of the peer.
	ServedInc uint64
	// ServedSeq is the sequence number of the peer's newest request for a lease that this node has answered. A request with a
	// lower number is a late duplicate.
	ServedSeq uint64
	// BackoffUntil is the time, in monotonic nanoseconds, before which this node does not ask the peer for a lease.
	BackoffUntil int64
	// Counted is the number of units that the peer has admitted since CountFrom, according to its report. It is 0 if unknown. The
	// auditor uses it (see tokenbucket/audit.go).
	Counted int64
	// CountFrom is the earliest possible start of the period that Counted covers, in this node's monotonic nanoseconds.
	CountFrom int64
	// Denied counts how many times in a row the peer denied a lease. Each denial lengthens the pause before it is asked again.
	Denied uint8
	// Peer is the peer's number in Table.Peers.
	Peer uint16
}

// Merge stores a peer's report on its tokens. The parameter content is the reported amount in milliunits. The parameters inc and
// seq identify the packet, and mono is its monotonic arrival time. Merge returns false, and changes nothing, unless the report is
// newer than the stored one.
func (k *PeerTokens) Merge(content int64, inc, seq uint64, mono int64) bool {
	overtaken := inc == k.Inc && seq <= k.Seq
	if inc < k.Inc || overtaken {
		return false
	}
	k.Content = content
	k.Heard = rule.CeilDiv(mono, wire.TickNanos) * wire.TickNanos
	k.Inc = inc
	k.Seq = seq
	return true
}

// AskPending reports whether the peer's answer to a recent request for a lease may still be on the way. The parameter mono is the
// current time in monotonic nanoseconds.
func (k *PeerTokens) AskPending(mono int64) bool {
	return k.AskSeq != 0 && mono-k.AskSent < AskAgainNanos
}

// Inexact reports whether counting for the auditor is suspended, as it is after a refund or a change of the rule.
func (tk *Tokens) Inexact() bool { return tk.At < tk.CountFrom }
