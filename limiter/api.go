package limiter

import (
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The packages below internal define the types that they share with this one. Their fields and methods are documented there.

// Limits and decisions.
type (
	// Rule is a limit: at most Limit units in Window seconds, counted by an Algorithm.
	Rule = rule.Rule
	// Algorithm says how a limit is spread over time.
	Algorithm = rule.Algorithm
	// BucketID names the counters of one subject under one policy. [Limiter.Bucket] computes it.
	BucketID = rule.BucketID
	// Charge is what one policy takes for one request: a Cost from a Bucket under a Rule.
	Charge = rule.Charge
	// Outcome is the result of a decision.
	Outcome = rule.Outcome
	// Verdict is one policy's part of a decision. It has the values for the response's headers.
	Verdict = rule.Verdict
)

// The algorithms.
const (
	FixedWindow   = rule.FixedWindow   // at most Limit units in each window of Unix time
	SlidingWindow = rule.SlidingWindow // at most Limit units in any 16 consecutive sixteenths of a window
	TokenBucket   = rule.TokenBucket   // holds up to Burst units, and gains Limit units in Window seconds
)

// The outcomes.
const (
	Admitted  = rule.Admitted  // every bucket was charged
	Refused   = rule.Refused   // a limit is exhausted; nothing was charged
	Undecided = rule.Undecided // this node cannot decide now; nothing was charged, and the answer is a 503
)

// The cluster.
type (
	// State is the part of the replicated state that the limiter uses.
	State = rule.State
	// Roster is one version of the list of nodes that hold shares.
	Roster = rule.Roster
	// Reset records that a bucket's counters were set back to zero.
	Reset = rule.Reset
	// Leave records that a node has left permanently, and which node holds its shares now.
	Leave = rule.Leave
	// Bequest describes the handoff that a leaving node wrote for its heir.
	Bequest = roster.Bequest
	// Pledge is a node's promise to take no more than Units from its share of a bucket in one window.
	Pledge = rule.Pledge
	// Isolation says what a node does while it is cut off from the cluster's log.
	Isolation = rule.Isolation
	// Transport carries packets to other nodes. It may lose, repeat and reorder them.
	Transport = rule.Transport
)

// The values of Isolation.
const (
	Strict    = rule.Strict    // the node opens no new window, so the limit always holds
	Available = rule.Available // the node goes on with its share, so the limit can be exceeded by that share
)

// MaxPacket is the greatest length of a packet that the limiter sends.
const MaxPacket = rule.MaxPacket

// PacketNumber returns a packet's incarnation and sequence. The pair is unique per sender, and both only rise. ok is false if
// the bytes are not a packet of this version. A transport can use the numbers to detect replays; the limiter itself tolerates
// them.
func PacketNumber(packet []byte) (incarnation, sequence uint64, ok bool) {
	return wire.PacketNumber(packet)
}

// Explanations.
type (
	// Explanation is what one node holds and knows of a bucket at one instant.
	Explanation = rule.Explanation
	// CellView is what one node transferred to another in the current window.
	CellView = rule.CellView
	// AskView is a request for shares that has no answer yet.
	AskView = rule.AskView
	// PeerView is what a peer last reported of a bucket.
	PeerView = rule.PeerView
	// Refusal is a decision not to admit a request.
	Refusal = rule.Refusal
	// Reason is why a request was not admitted.
	Reason = rule.Reason
	// Milli is a number of units in thousandths.
	Milli = rule.Milli
	// Total is the state of a bucket in the whole cluster.
	Total = ledger.Total
)

// Sum combines explanations that the nodes gave at about the same time. The result is exact if every node gave one. If the nodes
// are in different fixed windows, only the window of parts[0] counts. cost is the cost of the next request.
func Sum(parts []Explanation, cost int64) Total { return ledger.Sum(parts, cost) }

// The reasons for Refused.
const (
	ReasonUsedUp   = rule.ReasonUsedUp   // this node's share is used up, and the peers reported nothing to spare
	ReasonWait     = rule.ReasonWait     // the peers reported units to spare, but none arrived in time
	ReasonCost     = rule.ReasonCost     // the request costs more than the limit
	ReasonLost     = rule.ReasonLost     // this node does not know what it spent before its start, so it has no share
	ReasonOverflow = rule.ReasonOverflow // memory is full, and the counter that the bucket shares with others is exhausted
	ReasonQueue    = rule.ReasonQueue    // too many requests wait for this bucket
	ReasonSilent   = rule.ReasonSilent   // this node's share is used up, and some peers do not answer
	ReasonDebt     = rule.ReasonDebt     // charges after the answer have to be paid first
)

// The reasons for Undecided.
const (
	ReasonMark     = rule.ReasonMark     // the clock is beyond the high-water mark on disk
	ReasonRoster   = rule.ReasonRoster   // this node knows no roster for the window
	ReasonHorizon  = rule.ReasonHorizon  // the window begins beyond the horizon, because the node does not receive the log
	ReasonGone     = rule.ReasonGone     // the clock stepped back into a window whose counters may have been dropped
	ReasonRoom     = rule.ReasonRoom     // the memory for counters is full, including the shared counters
	ReasonOpenNext = rule.ReasonOpenNext // only from earlier versions: the next window begins beyond the horizon
	ReasonClosed   = rule.ReasonClosed   // the limiter is closed
	ReasonLeft     = rule.ReasonLeft     // the node is leaving the cluster permanently
	ReasonPledge   = rule.ReasonPledge   // the node has used what it pledged, and the log has not committed a higher pledge
)

var (
	// ErrConfig is returned by Open for an invalid Config. A retry does not help.
	ErrConfig = rule.ErrConfig
	// ErrDamaged is returned by Open if the file limits.mark exists but is unreadable. The node then cannot know in which windows
	// it has spent. Remove the limiter's files only after all those windows have ended.
	ErrDamaged = rule.ErrDamaged
	// ErrInUse is returned by Open if another process holds the directory.
	ErrInUse = rule.ErrInUse
	// ErrNotLeaving is returned by WriteBequest before Leave was called. A node cannot hand over shares that it is still spending.
	ErrNotLeaving = rule.ErrNotLeaving
	// ErrLeaving is returned by StoreBequest if this node cannot be an heir, usually because it is leaving too. Try another node.
	ErrLeaving = rule.ErrLeaving
	// ErrBequest is returned by StoreBequest if the bytes are not the named handoff, or if it is too long for this node.
	ErrBequest = rule.ErrBequest
)
