package rule

// Safeguards is a bit set of precautions. Each one prevents a failure, such as an exceeded limit or a wrongly refused client.
//
// Only tests switch a safeguard off, by setting its bit in table.Table.Disabled. TestLedger_SafeguardsMatter_Long does so for
// every bit, and expects the simulator to find a violation. A violation proves that the safeguard is needed, and that the
// simulator exercises it.
type Safeguards uint64

// The comment of each safeguard says what holds while the safeguard is on.
const (
	// LoanInItsSubwindow: borrowed units can be spent only in the subwindow for which they were lent.
	LoanInItsSubwindow Safeguards = 1 << iota
	// ShareOfEachWindow: a node's share of a sliding window comes from the roster that was in force when that window began.
	ShareOfEachWindow
	// CountSubwindowsAhead: a node also counts what it has spent in subwindows after the current one. Such spending exists if its
	// clock has stepped back.
	CountSubwindowsAhead
	// LostForAWindow: if a node has lost the counters of a subwindow, it has no share in any window that contains the
	// subwindow.
	LostForAWindow
	// DebitReturns: a node that returns a loan debits itself, so it cannot spend the returned units.
	DebitReturns
	// DebitGrants: after a roster change, a node may give (grant) units to a peer. It debits itself, so it cannot spend them too.
	DebitGrants
	// GrantFromItsSubwindow: after a roster change, a peer may give (grant) units to this node. The node cannot spend them in a
	// subwindow that ended before the peer gave them.
	GrantFromItsSubwindow
	// ChargeHandedBack: a reset gives a bucket a temporary ID. When the bucket returns to its original ID, what was spent under
	// the temporary ID still counts.
	ChargeHandedBack
	// LoanUnderItsName: a loan from before a reset does not pay for units that were spent after the reset.
	LoanUnderItsName
	// RememberPastStarts: a restarted node does not take missing counters as proof that it has spent nothing.
	RememberPastStarts
	// RememberEpochs: a node remembers which times its wall clock showed before a jump.
	RememberEpochs
	// ObeyHorizon: a roster applies only to windows that begin between the roster's start and the horizon.
	ObeyHorizon
	// WriteRecords: a node writes its spending to the records file.
	WriteRecords
	// DebitFirst: a node that lends units writes the debit to its records file before it answers.
	DebitFirst
	// MatchIncarnation: a node ignores loans that were made to one of its earlier processes.
	MatchIncarnation
	// MergeByMaximum: a lender reports its total loan in every answer. The borrower keeps the highest total, so a repeated answer
	// adds nothing.
	MergeByMaximum
	// AdoptOverflow: while memory is full, a client without a bucket is counted in a shared overflow bucket. When the client gets
	// its own bucket, that bucket starts with the overflow bucket's count.
	AdoptOverflow
	// NoHandBackToOverflow: a reset gives a bucket a temporary ID. Just after the bucket has returned to its original ID, no
	// overflow bucket decides for it. An overflow bucket does not know what was spent under the temporary ID.
	NoHandBackToOverflow
	// PackTransfers: a bucket keeps its loans and leases when it is packed (serialized to save memory).
	PackTransfers
	// InvalidateHeadroom: a bucket caches how many units it can still admit (its headroom). Every lookup that may change the
	// bucket clears this cache.
	InvalidateHeadroom
	// CountOverdrawn: after a limit was lowered, a node admits nothing beyond it once the peers have reported their usage.
	CountOverdrawn
	// LeaverStops: a node that is leaving stops spending and lending.
	LeaverStops
	// InheritCovered: an heir gets a departed node's share of a window only if the handoff is complete for that window.
	InheritCovered
	// InheritWithCounters: an heir inherits nothing in a window for which it has lost its own counters.
	InheritWithCounters
	// RestartEmpty: after a restart, a token bucket holds only the tokens that its record proves.
	RestartEmpty
	// DonorWaits: a lender does not take its tokens back before the lease has ended.
	DonorWaits
	// LendOwnOnly: a node does not lend tokens that it has borrowed.
	LendOwnOnly
	// LeaseOnce: a borrower credits a lease only once, even if the answer arrives several times.
	LeaseOnce
	// LeaseExpires: a borrower gives up the borrowed tokens when the lease ends.
	LeaseExpires
	// RostersOverlap: for a while after a roster change, token buckets obey both the old and the new roster.
	RostersOverlap
	// RefundWithinRoom: a refund never leaves a token bucket with more tokens than it would hold without the charge.
	RefundWithinRoom
	// ClaimSpill: a node whose share of a token bucket is not full claims the refill that the full shares of its peers spill.
	ClaimSpill
	// SpillOnce: a node gives the refill that it has spilled in a period to only one claim.
	SpillOnce
	// SpillIntoOldRoom: spilled refill fills only room that has been free since it was spilled.
	SpillIntoOldRoom
	// RecordSpentTokens: a node records a token bucket's content after it spends tokens.
	RecordSpentTokens
	// RecordLentTokens: a node records a token bucket's content after it lends tokens.
	RecordLentTokens
	// RecordCrowdedTokens: after a restart, a token bucket whose record did not fit into the file counts as empty.
	RecordCrowdedTokens
	// CoverEvictedTokens: if a token bucket's record has to make room for another tenant's, the row's shared record covers it.
	CoverEvictedTokens
	// ReplayRosters: the roster may change while a token bucket is idle. The refill for that time is then computed piece by
	// piece, each piece with the share that the node had then.
	ReplayRosters
	// SummaryOfSpending: after a roster change, the nodes exchange summaries of their spending. A token bucket is refilled only
	// if the summaries show that no node has spent from it.
	SummaryOfSpending
	// SummaryOfAll: if a node has not reported when it last spent from its token buckets, the others assume that it has emptied
	// them.
	SummaryOfAll
	// AwaitOverdue: a request keeps waiting if a live peer is slow to answer. Otherwise it could be refused within its limit.
	AwaitOverdue
	// NoteLateAnswers: if a peer's answer arrives late, the peer counts as slow, so the bucket's requests wait longer.
	NoteLateAnswers
	// NewestDenial: a node normally stops asking a peer for a while after the peer has denied a loan. It ignores the denial if
	// the peer has sent newer counters since.
	NewestDenial
	// AwaitRoundTrips: on a slow network, a request waits several round trips for a loan, even if that exceeds the usual 18 ms.
	AwaitRoundTrips
	// AwaitProgress: a request keeps waiting as long as borrowed tokens keep arriving.
	AwaitProgress
	// MoveOvertaken: if a waiting request's subwindow has ended and has no units left, the request tries the next subwindow.
	MoveOvertaken
	// SaveDebts: a debt (the part of a charge that the bucket could not pay) is written to disk before Limiter.Spend returns.
	SaveDebts
	// RepeatNotes: the node on which a debt arose reports it to its peers repeatedly, because packets can be lost.
	RepeatNotes
	// NewestNote: a report about a debt that arrives late does not replace a newer report.
	NewestNote
	// ExpireUnused: a debt shrinks by itself when units of the bucket's limit expire unspent. But while one debt of a bucket is
	// being paid, it takes all those units, so the bucket's other debts do not shrink.
	ExpireUnused
	// AwaitStandIn: if a node's shares do not come back from its stand-in, the node does not use them for as long as the stand-in may
	// have lent.
	AwaitStandIn
	// MoveTransfers: a stand-in gets the totals of the stopped node's loans, so a repeated packet adds nothing.
	MoveTransfers
	// ForgetMovedLoans: a restarted node does not spend the loans that went to its stand-in, although its records show them.
	ForgetMovedLoans
	// EndInheritedLoans: a restore does not give an heir the unused loans of a handoff again. It may have spent them.
	EndInheritedLoans
	// WaiveListedOnly: a restore gives an heir no share in a window whose counters the departed node had dropped as too old.
	WaiveListedOnly
	// EndLostGrants: a restore does not give a node its grants again. It may have spent them before it lost its counters.
	EndLostGrants

	// SafeguardsEnd is the first unused bit.
	SafeguardsEnd
)

// Keeps reports whether the safeguard x is in force, if s is the set of those that are switched off.
// If x has several bits, all of them must be in force.
func (s Safeguards) Keeps(x Safeguards) bool { return s&x == 0 }

// StrictSafeguards is like [Safeguards], for strict sliding windows. Tests set its bits in table.Table.DisabledStrict.
type StrictSafeguards uint16

// Without one of the safeguards before SendReleases, a span of one window can exceed the limit. Without one of the others, a client
// that stays within its limit is refused.
const (
	// RefundUnstamps: a refund takes its units out of their stamp, so they are not freed a second time when they expire.
	RefundUnstamps StrictSafeguards = 1 << iota
	// SpenderStamps: only the node that admits a unit stamps it. A donor does not know when its loan is spent.
	SpenderStamps
	// StampDecisions: a stamp has the time of the decision, not of the request's arrival.
	StampDecisions
	// RelievePresentOnly: only the window that ends now gets relief. The tails of later windows have not begun to expire.
	RelievePresentOnly
	// RosterOfTail: the roster of its tail divides a window.
	RosterOfTail
	// InheritTail: an heir counts what the departed node has spent in the tail.
	InheritTail
	// LostTail: a node that has lost the counters of the tail has no share in the window.
	LostTail
	// NoRefundAfterRelease: a subwindow that has given a release takes no refund.
	NoRefundAfterRelease
	// ReleaseOnce: a restarted node does not get the stamps of units that were released.
	ReleaseOnce
	// SendReleases: a borrower tells its lenders when the borrowed units have expired.
	SendReleases
	// SendHints: an update says when the sender's oldest and newest units expire.
	SendHints
	// AskAgainSoon: after a denial, a node pauses only briefly, because a release may reach the peer in a moment.
	AskAgainSoon
	// FineStamps: a limit of up to 1,024 has a stamp for each admission.
	FineStamps

	// StrictSafeguardsEnd is the first unused bit.
	StrictSafeguardsEnd
)

// Keeps reports whether the safeguard x is in force, if s is the set of those that are switched off.
func (s StrictSafeguards) Keeps(x StrictSafeguards) bool { return s&x == 0 }
