package rule

// Safeguards is a set of the precautions that keep a limit from being exceeded, and the ledger fair.
//
// Only tests switch one off, in ledger.off. TestLedger_SafeguardsMatter_Long does so for every bit and expects the simulator to
// find a violation. That shows that the safeguard is needed, and that the simulator produces the fault that it is for.
type Safeguards uint64

const (
	LoanInItsSubwindow    Safeguards = 1 << iota // what is left of a loan makes no room in other parts
	ShareOfEachWindow                            // each run is bounded by the roster of its first part
	CountSubwindowsAhead                         // parts after the one that is spent in count too
	LostForAWindow                               // a lost part takes the share from every run that holds it
	DebitReturns                                 // what is returned is not spent
	DebitGrants                                  // nor is what is granted
	GrantFromItsSubwindow                        // a grant does not count in runs that were over when it was made
	ChargeHandedBack                             // what a handed-back bucket spent under its other name counts
	LoanUnderItsName                             // a loan from before a reset pays for nothing that was spent after it
	RememberPastStarts                           // the node may have acted in windows from before its start
	RememberEpochs                               // the node remembers where its clock was before a jump
	ObeyHorizon                                  // a roster governs only from its beginning up to the horizon
	WriteRecords                                 // spending is recorded
	DebitFirst                                   // a donor records a gift before it answers
	MatchIncarnation                             // gifts to earlier incarnations do not count
	MergeByMaximum                               // cells are merged by maximum, not added up
	AdoptOverflow                                // a bucket takes over the count of its overflow cell
	NoHandBackToOverflow                         // a handed-back bucket cannot begin in an overflow cell
	PackTransfers                                // the packed form keeps gifts and loans
	InvalidateHeadroom                           // headroom ends when other code gets the bucket
	LeaverStops                                  // a leaver stops spending and giving
	InheritCovered                               // a leaver's share counts only in windows that its list covers
	InheritWithCounters                          // an heir inherits nothing in a window whose counters it has lost
	RestartEmpty                                 // token buckets hold only what is proven after a restart
	DonorWaits                                   // a donor takes nothing back while the lease runs
	LendOwnOnly                                  // borrowed tokens are not lent on
	LeaseOnce                                    // a lease is taken once, however often the answer arrives
	LeaseExpires                                 // a lease ends for its receiver
	RostersOverlap                               // old and new roster both bind token buckets for a while
	RefundWithinRoom                             // a refund leaves out what would have overflowed meanwhile
	RecordSpentTokens                            // what a token bucket holds is recorded
	RecordLentTokens                             // also after a loan
	RecordCrowdedTokens                          // a bucket without room for its record counts as empty
	ReplayRosters                                // a proof goes through all rosters since its beginning
	SummaryOfSpending                            // a census fills only buckets that no node has touched
	SummaryOfAll                                 // a node that a census lacks may have spent everything
	KeepPledges                                  // a node takes no more than it has pledged
	PledgeTransfers                              // gifts count towards the pledge
	ResumePledges                                // a lost window stays lost until the earlier pledges are known
	InheritUnpledged                             // an heir gets only what a removed node has not pledged
	ChargeLostHeir                               // a lost heir's pledge also counts against the shares that it had inherited
	AwaitOverdue                                 // a request waits for a busy peer; without it, clients that keep their limit are refused
	NoteLateAnswers                              // an answer that arrives late also shows that a peer is busy
	NewestDenial                                 // a denial that newer counters have overtaken does not stop the asks to that peer
	AwaitRoundTrips                              // the short wait lasts some round trips, however long they take
	AwaitProgress                                // a request waits on while the pieces of its token keep coming
	MoveOvertaken                                // a request that finds nothing in a part that is over tries the next one
	SaveDebts                                    // a debt is written before Spend returns
	RepeatNotes                                  // an origin repeats its debts
	NewestNote                                   // a late note does not replace a newer one
	ExpireUnused                                 // units that pay one debt do not expire for another

	SafeguardsEnd // the first unused bit
)
