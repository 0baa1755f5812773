package rule

// Safeguards is a bit set of the precautions that keep limits from being exceeded, and keep clients within their limit from
// being refused.
//
// Only tests switch a safeguard off, by setting its bit in table.Table.Disabled. TestLedger_SafeguardsMatter_Long does so for
// every bit, and expects the simulator to find a violation. That shows that the safeguard is needed, and that the simulator
// produces the fault that the safeguard guards against.
type Safeguards uint64

// The comment of each safeguard says what holds while the safeguard is on.
const (
	// LoanInItsSubwindow: the unused rest of a loan cannot be spent in other subwindows.
	LoanInItsSubwindow Safeguards = 1 << iota
	// ShareOfEachWindow: in each window, a node's share comes from the roster of the window's first subwindow.
	ShareOfEachWindow
	// CountSubwindowsAhead: when a node spends in a subwindow, its usage in later subwindows counts too.
	CountSubwindowsAhead
	// LostForAWindow: if a node has lost the counters of a subwindow, it has no share in any window that contains the
	// subwindow.
	LostForAWindow
	// DebitReturns: a node that returns a loan debits itself, so it cannot spend the returned units.
	DebitReturns
	// DebitGrants: a node that grants units after a roster change debits itself, so it cannot spend them.
	DebitGrants
	// GrantFromItsSubwindow: a grant does not count in windows that had ended when the grant was made.
	GrantFromItsSubwindow
	// ChargeHandedBack: when a reset bucket returns to its original ID, the usage under its other ID still counts.
	ChargeHandedBack
	// LoanUnderItsName: a loan from before a reset does not pay for units that were spent after the reset.
	LoanUnderItsName
	// RememberPastStarts: a node assumes that its earlier processes may have spent in windows for which it has no counters.
	RememberPastStarts
	// RememberEpochs: a node remembers which times its wall clock showed before a jump.
	RememberEpochs
	// ObeyHorizon: a roster governs only from its beginning up to the horizon.
	ObeyHorizon
	// WriteRecords: a node writes its spending to the records file.
	WriteRecords
	// DebitFirst: a donor records a transfer before it answers.
	DebitFirst
	// MatchIncarnation: a node ignores loans that were made to one of its earlier processes.
	MatchIncarnation
	// MergeByMaximum: a receiver keeps the maximum of the totals that a donor reports, and does not add them up.
	MergeByMaximum
	// AdoptOverflow: a new bucket starts with the count of the overflow bucket in which it may have been counted.
	AdoptOverflow
	// NoHandBackToOverflow: a reset bucket that has just returned to its original ID is not decided in an overflow bucket.
	NoHandBackToOverflow
	// PackTransfers: a packed bucket keeps its transfers and leases.
	PackTransfers
	// InvalidateHeadroom: a bucket's cached headroom becomes invalid when code that may change the bucket looks it up.
	InvalidateHeadroom
	// LeaverStops: a node that is leaving stops spending and lending.
	LeaverStops
	// InheritCovered: an heir gets a leaver's share only in windows that the leaver's handoff list covers.
	InheritCovered
	// InheritWithCounters: an heir inherits nothing in a window for which it has lost its own counters.
	InheritWithCounters
	// RestartEmpty: after a restart, a token bucket holds only the tokens that its record proves.
	RestartEmpty
	// DonorWaits: a donor does not take lent tokens back before the lease has ended.
	DonorWaits
	// LendOwnOnly: a node does not lend tokens that it has borrowed.
	LendOwnOnly
	// LeaseOnce: a borrower credits a lease only once, even if the answer arrives several times.
	LeaseOnce
	// LeaseExpires: a borrower gives up the borrowed tokens when the lease ends.
	LeaseExpires
	// RostersOverlap: for a while after a roster change, token buckets obey both the old and the new roster.
	RostersOverlap
	// RefundWithinRoom: a refund omits the tokens that would have overflowed the bucket since the charge.
	RefundWithinRoom
	// RecordSpentTokens: a node records a token bucket's content after it spends tokens.
	RecordSpentTokens
	// RecordLentTokens: a node records a token bucket's content after it lends tokens.
	RecordLentTokens
	// RecordCrowdedTokens: a token bucket whose record did not fit into the file counts as empty.
	RecordCrowdedTokens
	// ReplayRosters: to prove a token bucket's content, a node replays every roster since the time at which the proof starts.
	ReplayRosters
	// SummaryOfSpending: a spend summary refills only token buckets from which no node has spent.
	SummaryOfSpending
	// SummaryOfAll: if a node is missing from a spend summary, the others assume that it has spent everything.
	SummaryOfAll
	// KeepPledges: a node takes no more from its share than it has pledged.
	KeepPledges
	// PledgeTransfers: units that a node lends count towards its pledge.
	PledgeTransfers
	// ResumePledges: a lost window stays lost until the node knows the pledges of its earlier processes.
	ResumePledges
	// InheritUnpledged: the heir of a removed node gets only the part of the share that the node had not pledged.
	InheritUnpledged
	// ChargeLostHeir: if an heir is lost too, its pledge also counts against the shares that it had inherited.
	ChargeLostHeir
	// AwaitOverdue: a request keeps waiting for a busy peer. Otherwise clients that keep their limit would be refused.
	AwaitOverdue
	// NoteLateAnswers: an answer that arrives late also counts as a sign that the peer is busy.
	NoteLateAnswers
	// NewestDenial: if a peer has sent newer counters since it denied a loan, the denial does not pause the asks to that peer.
	NewestDenial
	// AwaitRoundTrips: a request's short wait lasts several round trips, however long a round trip takes.
	AwaitRoundTrips
	// AwaitProgress: a request keeps waiting while fractions of the tokens that it needs keep arriving.
	AwaitProgress
	// MoveOvertaken: if a waiting request finds no units in a subwindow that has ended, it tries the next subwindow.
	MoveOvertaken
	// SaveDebts: a debt is written to the file before Limiter.Spend returns.
	SaveDebts
	// RepeatNotes: the node on which a debt arose sends its note about the debt repeatedly.
	RepeatNotes
	// NewestNote: a note about a debt that arrives late does not replace a newer note.
	NewestNote
	// ExpireUnused: units that pay off one debt do not also reduce another debt by expiring unused.
	ExpireUnused

	// SafeguardsEnd is the first unused bit.
	SafeguardsEnd
)
