package rule

// Reason is why a request was not admitted. The numbers cross the wire between nodes: never change or reuse one.
type Reason uint8

// The reasons before ReasonMark come with Refused, the others with Undecided.
const (
	// ReasonUsedUp means that this node's share is used up, and other nodes are believed to have nothing to spare.
	ReasonUsedUp Reason = 1
	// ReasonWait means that other nodes are believed to have shares, but no share arrived in time.
	ReasonWait Reason = 2
	// ReasonCost means that the request costs more than the limit.
	ReasonCost Reason = 3
	// ReasonLost means that this node has no base share in the window, because it does not know what it spent there before its
	// last start.
	ReasonLost Reason = 4
	// ReasonOverflow means that the memory for counters is full. The bucket shares a counter with others, and that counter is
	// exhausted.
	ReasonOverflow Reason = 5
	// ReasonQueue means that too many requests wait for shares of this bucket already.
	ReasonQueue Reason = 6
	// ReasonSilent means that this node's share is used up, and some nodes that may have shares to spare do not answer.
	ReasonSilent Reason = 7
	// ReasonDebt means that charges after the answer have to be worked off first.
	ReasonDebt Reason = 12

	// ReasonMark means that the clock is beyond the time mark that is safely on disk.
	ReasonMark Reason = 16
	// ReasonRoster means that this node knows no list of the nodes that hold shares in the window.
	ReasonRoster Reason = 17
	// ReasonHorizon means that the window begins beyond the horizon, because the node does not receive the cluster's log.
	ReasonHorizon Reason = 18
	// ReasonGone means that the clock stepped back into a window whose counters may have been dropped.
	ReasonGone Reason = 19
	// ReasonRoom means that the memory for counters is full, overflow cells included.
	ReasonRoom Reason = 20
	// ReasonOpenNext comes only from nodes of earlier versions: the next window begins beyond the horizon.
	ReasonOpenNext Reason = 21
	// ReasonClosed means that the limiter is closed.
	ReasonClosed Reason = 22
	// ReasonLeft means that the node is leaving the cluster permanently.
	ReasonLeft Reason = 23
	// ReasonPledge means that the node has used what it pledged, and the log has not taken a higher pledge.
	ReasonPledge Reason = 24
)

// Milli is a number of units in thousandths: token buckets gain parts of units.
type Milli int64

// Explanation is what one node holds and believes of a bucket at one instant. All times are Unix milliseconds by the
// node's clock. The names of its fields, and of those of its parts, are on the wire between nodes: never change one.
type Explanation struct {
	Bucket     BucketID // the bucket's name before any reset
	Generation uint64   // of the last reset, 0 for none
	Rule       Rule
	AtMillis   int64
	// Known is true if the node has counters for the bucket. Otherwise it has spent, given and received nothing.
	Known bool
	// Shared is true if the counters belong to an overflow cell, which stands for many buckets.
	Shared bool
	// Idle is true if nodes that are gone hold a part of the limit.
	Idle bool

	Window                 int64 // its number: Unix time div length
	BeginMillis, EndMillis int64
	RosterIndex            uint64 // of the roster that governs the window
	HorizonMillis          int64

	// Base, Used, Given, Received, Charge and Room are the terms of the rule: Used + Given − Received + Charge may reach Base.
	// Charge is what is left of the loans of past parts. Room is what is left. All of them include what this node has inherited; Cells
	// does not.
	Base, Used, Given, Received, Charge, Room Milli
	UsedBefore                                Milli // in the fixed window before
	// Free is what this node's share leaves in the present part of the window and in the following ones, if nothing more is spent.
	Free []Milli
	// Lost is true if Base is 0 because the node cannot prove what it did in the window.
	Lost bool
	// Undecided is why the node can decide nothing now, 0 if it can.
	Undecided Reason

	// Debt is the units that all nodes have yet to take for charges after the answer, as far as this node knows.
	Debt int64

	Cells []CellView
	Ask   *AskView // under way
	Peers []PeerView
	// Refusal is this node's last refusal for the bucket, or nil. Few refusals are remembered, so another bucket's may have
	// replaced it.
	Refusal *Refusal
	// NextMillis is when a request of one unit would pass here as far as this node knows, if nothing else is spent.
	NextMillis int64
}

// CellView is what was handed from one node to another in the window.
type CellView struct {
	Peer        string
	Incarnation uint64 // the peer's; what was given to an earlier one is lost with it
	Given       bool   // true: to the peer; false: by the peer
	Units       Milli
}

// AskView is a request for shares on its way.
type AskView struct {
	Peer      string
	AgeMillis int64
	Waiting   int   // requests that wait for its answer
	Units     Milli // what those requests need
}

// PeerView is what a node last said of itself: knowledge, not a right.
type PeerView struct {
	Peer            string
	Window          int64 // negative if it has said nothing of the bucket
	Base, Used, Net Milli
	Owing           bool // an ask went unanswered: the peer may have debited units that never arrived
	Silent          bool // it leaves asks unanswered and is not asked for now
	QuietMillis     int64
}

// Refusal is a decision not to admit.
type Refusal struct {
	AtMillis int64
	Cost     int64
	Reason   Reason
}

var ReasonTexts = map[Reason]string{
	ReasonUsedUp:   "used_up",
	ReasonWait:     "waited_in_vain",
	ReasonCost:     "cost_above_limit",
	ReasonLost:     "window_lost",
	ReasonOverflow: "overflow_cell",
	ReasonQueue:    "too_many_waiting",
	ReasonSilent:   "nodes_silent",
	ReasonDebt:     "in_debt",
	ReasonMark:     "clock_beyond_mark",
	ReasonRoster:   "no_roster",
	ReasonHorizon:  "beyond_horizon",
	ReasonGone:     "window_gone",
	ReasonPledge:   "pledge_pending",
	ReasonRoom:     "no_room",
	ReasonOpenNext: "next_window_open",
	ReasonClosed:   "closed",
}

// String returns the reason in snake case, or "unknown" for a reason of a later version.
func (r Reason) String() string {
	if text, ok := ReasonTexts[r]; ok {
		return text
	}
	return "unknown"
}
