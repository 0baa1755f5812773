package rule

// Reason tells why a request was not admitted. Nodes send these numbers to each other, so never change or reuse a number.
type Reason uint8

// The reasons below 16 tell why a request was [Refused]. The others tell why it was [Undecided], which clients see as a 503.
const (
	// ReasonUsedUp means that the cluster has used so much of the limit that the request does not fit.
	ReasonUsedUp Reason = 1
	// ReasonWait means that the cluster has enough units and its nodes answer, but no loan arrived in time.
	ReasonWait Reason = 2
	// ReasonCost means that the request costs more than the limit.
	ReasonCost Reason = 3
	// ReasonLost means that the limit is not used up, but the remaining units belong to shares whose counters are missing (see
	// [Loss]).
	ReasonLost Reason = 4
	// ReasonOverflow means that the memory for counters is full. The bucket therefore shares one counter with other buckets,
	// and that counter has reached the limit.
	ReasonOverflow Reason = 5
	// ReasonQueue means that too many requests are already waiting for loans for this bucket.
	ReasonQueue Reason = 6
	// ReasonSilent means that this node's share is used up, and some nodes that may have spare units do not answer.
	ReasonSilent Reason = 7
	// ReasonRunning means that a quota has enough units, but running requests or holds have set them aside.
	ReasonRunning Reason = 11
	// ReasonDebt means that the bucket must first pay off a debt. A debt arises if a request is charged after its answer
	// (Limiter.Spend), and the bucket cannot pay in full.
	ReasonDebt Reason = 12
	// ReasonBalance means that a balance is missing or too low.
	ReasonBalance Reason = 13
	// ReasonHeld means that a balance is high enough, but holds or a silent node have the units.
	ReasonHeld Reason = 14
	// ReasonInFlight means that all slots are in use.
	ReasonInFlight Reason = 15

	// ReasonMark means that the clock has passed the high-water mark. The mark is a time on disk, normally a few seconds ahead
	// of the clock, and the node never acts at a later time.
	ReasonMark Reason = 16
	// ReasonRoster means that this node does not know the window's roster, the list of the nodes that hold shares.
	ReasonRoster Reason = 17
	// ReasonHorizon means that the window begins beyond the horizon, the time up to which the roster is known. This happens if
	// the node does not receive the cluster's log.
	ReasonHorizon Reason = 18
	// ReasonGone means that the clock stepped back into an old window. The node may have dropped that window's counters already.
	ReasonGone Reason = 19
	// ReasonRoom means that there is no room for the bucket. A tenant that has filled its room is refused. A request without a
	// tenant is undecided if no shared overflow bucket is available either.
	ReasonRoom Reason = 20
	// ReasonClosed means that the limiter is closed.
	ReasonClosed Reason = 22
	// ReasonLeft means that the node is leaving the cluster permanently.
	ReasonLeft Reason = 23
	// ReasonDraw means that the node needs units of a quota, and that the log has not answered in time.
	ReasonDraw Reason = 25
	// ReasonUnreachable means that the cluster may have enough units, but this node reaches none of the nodes that hold them.
	// Another node may reach them.
	ReasonUnreachable Reason = 26
)

// Passing reports whether the reason may end at any moment, because the units that the request needs are only out of reach.
func (r Reason) Passing() bool {
	setAside := r == ReasonHeld || r == ReasonRunning || r == ReasonInFlight
	return r == ReasonWait || r == ReasonQueue || r == ReasonSilent || r == ReasonUnreachable || setAside
}

// Milli is an amount in milliunits (thousandths of a unit). Token buckets need fractions, because they refill gradually.
type Milli int64

// Explanation is one node's view of a bucket at one instant: its own counters, and what its peers have reported. All times are
// Unix milliseconds by the node's clock. The field names are part of the format in which nodes exchange explanations, so never
// rename a field of this type or of the types in it.
type Explanation struct {
	Bucket     BucketID // the bucket's original ID, before any reset
	Generation uint64   // the log index of the reset that last cleared the bucket, or 0 if no reset is in force
	Rule       Rule
	AtMillis   int64 // when the node made this explanation
	// Known is true if the node has counters for the bucket. Otherwise it has spent, given and received nothing.
	Known bool
	// Shared is true if the counters belong to an overflow bucket, which many buckets share while memory is full.
	Shared bool
	// Idle is true if part of the limit cannot be used. That part is lost, or belongs to nodes that are missing from the newest
	// roster and do not answer.
	Idle bool
	// PartInDoubt is the node's part of the shares that are lost or out of reach, and FreeInDoubt is what is left of it, in units.
	// Only a node that serves in doubt, or a charge with ResumeIfLost, can spend it.
	PartInDoubt, FreeInDoubt int64

	Window        int64  // the number of the current window: Unix time divided by the window's length
	BeginMillis   int64  // when the window begins
	EndMillis     int64  // when the window ends
	RosterIndex   uint64 // the log index of the roster that governs the window
	HorizonMillis int64  // the time up to which the node knows that the roster does not change

	// Each node keeps Used + Given − Received + Charge ≤ Base. These fields, and Room, include what this node has inherited from
	// nodes that left.

	Base       Milli // this node's share of the limit
	Used       Milli // what this node has admitted in the window
	Given      Milli // what this node has transferred to peers
	Received   Milli // what peers have transferred to this node
	Charge     Milli // unused loans of earlier subwindows; they are part of Received, but cannot be spent now
	Room       Milli // what this node can still spend without borrowing
	UsedBefore Milli // what this node admitted in the previous window (fixed windows only)
	// Free forecasts how much of this node's share is free if nothing more is spent. Free[0] is for the current subwindow,
	// Free[1] for the next, and so on. A fixed window counts as one subwindow.
	Free []Milli
	// Lost is true if the node cannot prove what it spent in the window, and so has no share there.
	Lost bool
	// Undecided is the reason why the node cannot decide requests now, or 0 if it can.
	Undecided Reason

	// Debt is the number of units that the bucket owes on all nodes together, as far as this node knows. A debt arises if a
	// request is charged after its answer (Limiter.Spend), and the bucket cannot pay in full.
	Debt int64

	// Cells holds this node's transfers in the window, with one total for each peer and direction. It omits transfers inherited
	// from departed nodes.
	Cells []CellView
	// Ask is a request for a loan that awaits its answer, or nil.
	Ask *AskView
	// Peers holds what the other nodes last reported about the bucket.
	Peers []PeerView
	// Refusal is this node's last refusal for the bucket, or nil. The node remembers only a few refusals, so a refusal for
	// another bucket may have replaced it.
	Refusal *Refusal
	// NextMillis is the earliest time at which this node expects to admit a request of one unit, if nothing else is spent.
	NextMillis int64
}

// CellView is a transfer counter: the total that this node has transferred to one peer in the window, or received from it.
type CellView struct {
	Peer        string
	Incarnation uint64 // a number that rises with each start of the peer; units given to it before a restart are lost
	Given       bool   // true if this node gave the units, false if it received them
	Units       Milli
}

// AskView describes this node's unanswered request for a loan.
type AskView struct {
	Peer      string
	AgeMillis int64 // how long ago the request for the loan was sent
	Waiting   int   // the number of requests that wait for the answer
	Units     Milli // the total cost of the waiting requests
}

// PeerView is what a peer last reported about its counters. A report tells this node whom to ask, but gives no right to spend.
type PeerView struct {
	Peer        string
	Window      int64 // the number of the reported window; negative if the peer has not reported on the bucket
	Base        Milli // the peer's share of the limit
	Used        Milli // what the peer has admitted
	Net         Milli // the peer's used + given − received
	Owing       bool  // true if a loan request is unanswered, so the peer may have lent units that never arrived
	Silent      bool  // true if the peer has left several loan requests unanswered, so it is not asked for now
	QuietMillis int64 // how much longer this node waits before it asks the peer again, after the peer denied a loan
}

// Refusal describes a request that was not admitted.
type Refusal struct {
	AtMillis int64
	Cost     int64
	Reason   Reason
}

// ReasonTexts holds the names that [Reason.String] returns.
var ReasonTexts = map[Reason]string{
	ReasonUsedUp:   "used_up",
	ReasonWait:     "waited_in_vain",
	ReasonCost:     "cost_above_limit",
	ReasonLost:     "window_lost",
	ReasonOverflow: "overflow_cell",
	ReasonQueue:    "too_many_waiting",
	ReasonSilent:   "nodes_silent",
	ReasonRunning:  "quota_held",
	ReasonDebt:     "in_debt",
	ReasonBalance:  "insufficient_balance",
	ReasonHeld:     "balance_held",
	ReasonInFlight: "too_many_in_flight",
	ReasonMark:     "clock_beyond_mark",
	ReasonRoster:   "no_roster",
	ReasonHorizon:  "beyond_horizon",
	ReasonGone:     "window_gone",
	ReasonDraw:     "draw_pending",
	ReasonLeft:     "leaving",
	ReasonRoom:     "no_room",
	ReasonClosed:   "closed",

	ReasonUnreachable: "nodes_unreachable",
}

// String returns the reason's name in snake case. It returns "unknown" for a reason without a name, such as one from a later
// version.
func (r Reason) String() string {
	if text, ok := ReasonTexts[r]; ok {
		return text
	}
	return "unknown"
}
