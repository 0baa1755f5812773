package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Tokens is this node's portion of a token bucket. The nodes' capacities add up to at most the burst, and their rates add up to
// at most the limit per window. So in any period t, the cluster admits at most burst + rate · t.
//
// When the rule changes, the bucket refills at the lower of the two rules, and its content does not jump unless it was full. So
// the highest limit and burst that were in force still bound the admissions.
//
// A small burst is divided among the nodes in milliunits, not in whole tokens. With whole tokens, the rate would have to be
// divided in the same proportions. The rates could then exceed the limit while the nodes disagree about the burst.
type Tokens struct {
	// Content is the tokens that this node holds, in milliunits.
	Content int64
	// Frac is the fraction of the next milliunit that has accrued. Its denominator is the window length in nanoseconds.
	Frac int64
	// At is the time up to which the bucket has been refilled, in monotonic nanoseconds.
	At int64
	// Limit is the rule's limit at the last refill, in units per window.
	Limit int64
	// Burst is the rule's burst at the last refill, in units.
	Burst int64
	// Spent is true if tokens that were spent or lent may not have been refilled yet. If it is false, the bucket is equivalent to
	// a newly created bucket.
	Spent bool
	// SpentAt is the latest time at which tokens were spent or lent, in monotonic nanoseconds. It is valid if Spent is true.
	SpentAt int64
	// SpentLimit is the limit that was in force at SpentAt.
	SpentLimit int64
	// Highest is the largest burst that was in force since the bucket was last full.
	Highest int64
	// Due is used only in an overflow bucket. It is the monotonic time by which every bucket that shares the overflow bucket
	// would have refilled its spending, each under its own rule.
	Due int64
	// Missing is this node's capacity minus Content, in milliunits.
	Missing int64
	// Filled is the sum of all decreases of Missing, in milliunits. It limits refunds. A refund may only raise Content to what
	// the bucket would hold if the units had never been spent. That is at most the smallest value that Missing has had since the
	// charge.
	Filled int64
	// Birth is a serial number that is unique among the token buckets of this process. It is never 0.
	Birth int64
	// Generation is the number of the latest reset for which the bucket was emptied when it got its original ID back (see
	// underCurrentName in package tokenbucket).
	Generation uint64
	// Counted is the number of units admitted since CountFrom. The auditor uses it (see tokenbucket/audit.go).
	Counted int64
	// CountFrom is when Counted started, in monotonic nanoseconds. It is a multiple of wire.LevelNanos. While it is in the
	// future, admissions are not counted.
	CountFrom int64
	// Loans is nil until the bucket needs state about peers.
	Loans *TokenLoans
}

// TokenLoans holds a token bucket's state about peers. It is a separate struct because a bucket that only this node uses does not
// need it.
type TokenLoans struct {
	// In lists the leases that this node has borrowed.
	In []Lease
	// Out lists the leases that this node has given to peers.
	Out []Lease
	// Levels holds each peer's last report on the bucket, sorted by the peer's number.
	Levels []Level
	// Listed is true while the bucket is in Shard.Borrowers.
	Listed bool
	// FailedBorrows counts how many times in a row this node failed to borrow enough for a request (see tokenbucket/contest.go).
	FailedBorrows uint8
	// YieldTo is a time in monotonic nanoseconds. After a failure to borrow enough, this node leaves the tokens to other nodes
	// until then.
	YieldTo int64
}

// Lease is a temporary loan of tokens, together with the capacity to hold them. The borrower has both until the lease ends by its
// own clock. The donor lacks both until the lease ends by the donor's clock, which is later. Each ask yields at most one lease.
type Lease struct {
	Amount int64  // the amount lent, in milliunits
	End    int64  // the end of the lease on this node, in monotonic nanoseconds
	Inc    uint64 // the borrower's incarnation; set only on the donor
	Seq    uint64 // the sequence number of the borrower's ask
	Peer   uint16 // the number of the other node in Table.Peers
}

// EnsureLoans returns tk.Loans, and allocates it if it is nil.
func (tk *Tokens) EnsureLoans() *TokenLoans {
	if tk.Loans == nil {
		tk.Loans = &TokenLoans{}
	}
	return tk.Loans
}

// Level holds a peer's last report on its portion of a token bucket, and the state of the asks between this node and that peer. A
// report helps to choose whom to ask for a lease. It never gives this node a right to spend.
type Level struct {
	// Content is the milliunits that the peer reported to hold.
	Content int64
	// Heard is when the report arrived, in this node's monotonic nanoseconds, rounded up to a multiple of wire.LevelNanos.
	Heard int64
	// Inc is the incarnation of the peer's process that sent the report.
	Inc uint64
	// Seq is the sequence number of the packet that carried the report. It is 0 if the peer has not reported yet.
	Seq uint64
	// AskSeq is the sequence number of this node's open ask to the peer. It is 0 if no ask is open.
	AskSeq uint64
	// AskMono is when the open ask was first sent, in monotonic nanoseconds. The duration of the lease counts from then.
	AskMono int64
	// AskSent is when the open ask was last sent or repeated, in monotonic nanoseconds.
	AskSent int64
	// AskWant is the milliunits that the open ask requests.
	AskWant int64
	// AskSilent is true once the open ask has been counted as overdue, so that it is not counted twice.
	AskSilent bool
	// Replaced is the sequence number of an unanswered ask that a newer ask has replaced. If a lease still arrives for the
	// replaced ask, this node returns it.
	Replaced uint64
	// ServedInc is the peer's incarnation in the newest ask from the peer that this node has answered.
	ServedInc uint64
	// ServedSeq is the sequence number of the newest ask from the peer that this node has answered. An older ask is a replay.
	ServedSeq uint64
	// BackoffUntil is a time in monotonic nanoseconds. Until then, this node does not ask the peer for a lease.
	BackoffUntil int64
	// Counted is the number of units that the peer reported to have admitted, or 0 if that is unknown. The auditor uses it (see
	// tokenbucket/audit.go).
	Counted int64
	// CountFrom is the earliest time at which the peer can have started Counted, in this node's monotonic nanoseconds.
	CountFrom int64
	// Denied counts the consecutive asks that the peer denied. Each denial lengthens the backoff.
	Denied uint8
	// Peer is the peer's number in Table.Peers.
	Peer uint16
}

// Merge stores a peer's report that it holds content milliunits. inc and seq identify the packet, which arrived at the monotonic
// time mono. If the report is not newer than the stored report, Merge ignores it and returns false.
func (k *Level) Merge(content int64, inc, seq uint64, mono int64) bool {
	if inc < k.Inc || inc == k.Inc && seq <= k.Seq {
		return false
	}
	k.Content, k.Heard, k.Inc, k.Seq = content, rule.CeilDiv(mono, wire.LevelNanos)*wire.LevelNanos, inc, seq
	return true
}

// AskPending reports whether the open ask was sent so recently that its answer may still be on the way. mono is the current time
// in monotonic nanoseconds.
func (k *Level) AskPending(mono int64) bool {
	return k.AskSeq != 0 && mono-k.AskSent < AskAgainNanos
}

// Inexact reports whether counting for the auditor is suspended, as it is after a refund or a change of the rule.
func (tk *Tokens) Inexact() bool { return tk.At < tk.CountFrom }
