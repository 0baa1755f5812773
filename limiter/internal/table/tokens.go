package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Tokens is this node's portion of a token bucket. The nodes' capacities add up to at most the burst, and their rates add up to
// at most the limit per window. So in any period t, the cluster admits at most burst + rate · t.
//
// When the rule changes, the bucket refills at the lower of the old and the new rate. Its content does not jump unless it was
// full. So the bound above still holds, with the highest limit and burst that were in force.
//
// A small burst is divided among the nodes in milliunits, not in whole tokens: of a burst of 1, three nodes hold about 333 each.
// With whole tokens, one node would hold that burst and need the whole rate. So the split of the rate would depend on the burst.
// While the nodes disagree about the burst, their rates could then add up to more than the limit.
type Tokens struct {
	// Content is the amount of tokens that this node holds, in milliunits (thousandths of a token).
	Content int64
	// Frac is the part of the next milliunit that has been refilled so far. Divided by the window length in nanoseconds, it gives
	// a fraction below 1.
	Frac int64
	// At is the time up to which the bucket has been refilled, in monotonic nanoseconds.
	At int64
	// Limit is the rule's limit at the last refill, in units per window.
	Limit int64
	// Burst is the rule's burst at the last refill, in units.
	Burst int64
	// Spent is true if the bucket may not have refilled yet after spending or lending. If it is false, the bucket is like a new
	// one.
	Spent bool
	// SpentAt is the latest time at which tokens were spent or lent, in monotonic nanoseconds. It is valid if Spent is true.
	SpentAt int64
	// SpentLimit is the limit that was in force at SpentAt.
	SpentLimit int64
	// Highest is the largest burst that was in force since the bucket was last full.
	Highest int64
	// Due is used only in an overflow bucket, whose clients can have different rules. It is the monotonic time by which each
	// client's own bucket would be full again.
	Due int64
	// Missing is this node's capacity minus Content, in milliunits.
	Missing int64
	// Filled is the total of milliunits by which the bucket has come closer to full (all decreases of Missing). It limits
	// refunds, so that tokens are not returned twice. For example, a request takes 5 tokens from a full bucket, and 3 are
	// refilled. A refund then returns only 2.
	Filled int64
	// Birth is a serial number that is unique among the token buckets of this process. It is never 0.
	Birth int64
	// Generation identifies the latest reset for which this bucket was emptied. After a reset, requests are counted under a
	// temporary ID for a while. This bucket does not see that spending, so it is emptied once when its own ID comes back into
	// use.
	Generation uint64
	// Counted is the number of units admitted since CountFrom. The auditor uses it (see tokenbucket/audit.go).
	Counted int64
	// CountFrom is the time from which Counted counts admissions, in monotonic nanoseconds. It is a multiple of wire.LevelNanos.
	// While it is in the future, admissions are not counted.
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
	// Levels holds each peer's last report on the bucket, sorted by the peer's number.
	Levels []Level
	// Listed is true while the bucket is in Shard.Borrowers.
	Listed bool
	// FailedBorrows counts how many times in a row this node failed to borrow enough for a request (see tokenbucket/contest.go).
	FailedBorrows uint8
	// YieldTo is the time, in monotonic nanoseconds, until which this node leaves the tokens to other nodes. It is set after the
	// node has failed to borrow enough for a request.
	YieldTo int64
}

// Lease is a temporary loan of tokens, together with the capacity to hold them. The borrower has the tokens and the capacity
// until the lease ends by its own clock. The lender lacks them until the lease ends by the lender's clock, which is later. So the
// two nodes never have them at once. Each request for a loan yields at most one lease.
type Lease struct {
	Amount int64  // the amount lent, in milliunits
	End    int64  // the end of the lease on this node, in monotonic nanoseconds
	Inc    uint64 // the incarnation of the borrower's process; set only on the lender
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

// Level holds a peer's last report on its portion of a token bucket. It also tracks the requests for a lease between this node
// and that peer. A report helps to choose whom to ask. It never gives this node a right to spend.
type Level struct {
	// Content is the amount of tokens that the peer reported holding, in milliunits.
	Content int64
	// Heard is when the report arrived, in this node's monotonic nanoseconds, rounded up to a multiple of wire.LevelNanos.
	Heard int64
	// Inc is the incarnation (the number of the start) of the peer's process that sent the report.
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
	// ServedInc is the peer's incarnation (the number of its start) in the last request that this node answered.
	ServedInc uint64
	// ServedSeq is the sequence number of the peer's newest request for a lease that this node has answered. A request with a
	// lower number is a late duplicate.
	ServedSeq uint64
	// BackoffUntil is the time, in monotonic nanoseconds, before which this node does not ask the peer for a lease.
	BackoffUntil int64
	// Counted is the number of units that the peer reported to have admitted, or 0 if that is unknown. The auditor uses it (see
	// tokenbucket/audit.go).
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
func (k *Level) Merge(content int64, inc, seq uint64, mono int64) bool {
	if inc < k.Inc || inc == k.Inc && seq <= k.Seq {
		return false
	}
	k.Content, k.Heard, k.Inc, k.Seq = content, rule.CeilDiv(mono, wire.LevelNanos)*wire.LevelNanos, inc, seq
	return true
}

// AskPending reports whether the peer's answer to a recent request for a lease may still be on the way. The parameter mono is the
// current time in monotonic nanoseconds.
func (k *Level) AskPending(mono int64) bool {
	return k.AskSeq != 0 && mono-k.AskSent < AskAgainNanos
}

// Inexact reports whether counting for the auditor is suspended, as it is after a refund or a change of the rule.
func (tk *Tokens) Inexact() bool { return tk.At < tk.CountFrom }
