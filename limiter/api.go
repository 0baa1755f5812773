package limiter

import (
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The types in this file are aliases of types in the internal packages. Their fields and methods are documented there.

// The types that describe limits and decisions.
type (
	// Rule is a limit of at most Limit units in Window seconds, counted by an Algorithm.
	Rule = rule.Rule
	// Algorithm says how a limit is spread over time.
	Algorithm = rule.Algorithm
	// BucketID identifies a bucket, which holds the counters of one client under one policy. [Limiter.Bucket] computes the ID.
	BucketID = rule.BucketID
	// Charge is the cost of one request under one policy. It names a Bucket, the bucket's Rule, and the Cost in units.
	Charge = rule.Charge
	// Outcome is the result of a decision.
	Outcome = rule.Outcome
	// Verdict is the result of a decision for one policy. It has the values for the response's headers.
	Verdict = rule.Verdict
)

// The values of Algorithm.
const (
	FixedWindow   = rule.FixedWindow   // admits at most Limit units in each window of Unix time
	SlidingWindow = rule.SlidingWindow // admits at most Limit units in any 16 consecutive sixteenths of a window
	TokenBucket   = rule.TokenBucket   // holds up to Burst units, and gains Limit units in Window seconds
)

// The values of Outcome.
const (
	Admitted  = rule.Admitted  // every bucket was charged
	Refused   = rule.Refused   // a limit is exhausted; nothing was charged
	Undecided = rule.Undecided // this node cannot decide now; nothing was charged, and the answer is a 503
)

// The types that describe the cluster.
type (
	// State is the part of the replicated state that the limiter uses.
	State = rule.State
	// Roster is one version of the list of nodes that hold shares.
	Roster = rule.Roster
	// Reset records that a bucket's counters were set back to zero, so that its client has the whole limit again.
	Reset = rule.Reset
	// Leave records that a node has left the cluster permanently, and which node has inherited its shares.
	Leave = rule.Leave
	// HandoffSummary describes a handoff: the list that tells a leaving node's heir what the node has spent.
	HandoffSummary = roster.HandoffSummary
	// Isolation says what a node does while it is cut off from the cluster's log.
	Isolation = rule.Isolation
	// Transport carries packets to other nodes. It may lose, repeat and reorder them.
	Transport = rule.Transport
)

// The values of Isolation.
const (
	Strict    = rule.Strict    // the node opens no new window, so the limit always holds
	Available = rule.Available // the node keeps spending its share, so the limit can be exceeded by that share
)

// MaxPacket is the maximum length in bytes of a packet that the limiter sends.
const MaxPacket = rule.MaxPacket

// PacketNumber returns the two numbers that identify a packet. The result incarnation counts the sender's starts, and the result
// sequence counts its packets. Both numbers only rise, and a sender never uses the same pair twice. The result ok is false if the
// bytes are not a packet of this protocol version.
//
// A transport can use the numbers to detect replayed packets, if it keeps them apart by [PacketSender]. The limiter itself tolerates replays.
func PacketNumber(packet []byte) (incarnation, sequence uint64, ok bool) {
	return wire.PacketNumber(packet)
}

// The types that describe the state of a bucket, for [Limiter.Explain] and [Sum].
type (
	// Explanation is one node's state of a bucket at one instant, including what its peers have reported.
	Explanation = rule.Explanation
	// CellView is the total of units that this node has given to one peer in the current window, or has received from it.
	CellView = rule.CellView
	// AskView is a request for a loan. The peer has not answered it yet.
	AskView = rule.AskView
	// PeerView holds the counters that a peer last reported for a bucket.
	PeerView = rule.PeerView
	// Refusal is a decision not to admit a request.
	Refusal = rule.Refusal
	// Reason is why a request was not admitted.
	Reason = rule.Reason
	// Milli is an amount in thousandths of a unit.
	Milli = rule.Milli
	// Total is the state of a bucket in the whole cluster.
	Total = ledger.Total
)

// Sum computes a bucket's state in the whole cluster. Each element of parts is one node's result of [Limiter.Explain], and all
// should be from about the same time. The result is exact if no node is missing. For a fixed window, Sum skips the nodes that are
// in a different window than parts[0]. The parameter cost is the cost in units of the client's next request, for which Sum
// predicts when it can pass.
func Sum(parts []Explanation, cost int64) Total { return ledger.Sum(parts, cost) }

// The reasons for Refused. [ReasonRoom] occurs with Refused too.
const (
	ReasonUsedUp   = rule.ReasonUsedUp   // the cluster has used so much of the limit that the request does not fit
	ReasonWait     = rule.ReasonWait     // the peers reported units to spare, but none arrived in time
	ReasonCost     = rule.ReasonCost     // the request costs more than the limit
	ReasonLost     = rule.ReasonLost     // the remaining units belong to shares whose counters are missing
	ReasonOverflow = rule.ReasonOverflow // memory is full, and the overflow bucket that counts this client is exhausted
	ReasonQueue    = rule.ReasonQueue    // too many requests wait for this bucket
	ReasonSilent   = rule.ReasonSilent   // this node's share is used up, and some peers do not answer
	ReasonDebt     = rule.ReasonDebt     // the bucket has a debt from Limiter.Spend that must be paid first
)

// The reasons for Undecided.
const (
	ReasonMark    = rule.ReasonMark    // the clock has passed the high-water mark, the time on disk up to which the node may act
	ReasonRoster  = rule.ReasonRoster  // this node knows no roster for the window
	ReasonHorizon = rule.ReasonHorizon // the window begins beyond the horizon, because the node does not receive the log
	ReasonGone    = rule.ReasonGone    // the clock stepped back into a window whose counters may have been dropped
	ReasonRoom    = rule.ReasonRoom    // the node has no room to count the request; if the tenant has filled its own room, it is Refused
	ReasonClosed  = rule.ReasonClosed  // the limiter is closed
	ReasonLeft    = rule.ReasonLeft    // the node is leaving the cluster permanently
)

var (
	// ErrConfig is returned by Open for an invalid Config. A retry does not help.
	ErrConfig = rule.ErrConfig
	// ErrDamaged is returned by Open if the file limits.mark is unreadable, or is missing although records of spending exist.
	// That file holds the high-water mark. Without the mark, the node cannot know in which windows it has spent. Remove the
	// limiter's files only after all those windows have ended.
	ErrDamaged = rule.ErrDamaged
	// ErrInUse is returned by Open if another process holds the directory.
	ErrInUse = rule.ErrInUse
	// ErrNotLeaving is returned by WriteHandoff if Leave has not been called, because a node cannot hand over shares that it is
	// still spending.
	ErrNotLeaving = rule.ErrNotLeaving
	// ErrLeaving is returned by StoreHandoff if this node cannot be an heir, usually because it is leaving too. Try another node.
	ErrLeaving = rule.ErrLeaving
	// ErrHandoff is returned by StoreHandoff if the bytes are not the expected handoff, or if the handoff is too long for this
	// node.
	ErrHandoff = rule.ErrHandoff
)
