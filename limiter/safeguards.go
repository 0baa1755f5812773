package limiter

// safeguards is a set of the precautions that keep a limit from being exceeded, and the ledger fair.
//
// Only tests switch one off, in ledger.off. TestLedger_SafeguardsMatter_Long does so for every bit and expects the simulator to
// find a violation. That shows that the safeguard is needed, and that the simulator produces the fault that it is for.
type safeguards uint64

const (
	loanInItsPart       safeguards = 1 << iota // what is left of a loan makes no room in other parts
	shareOfEachRun                             // each run is bounded by the roster of its first part
	countPartsAhead                            // parts after the one that is spent in count too
	lostForAWindow                             // a lost part takes the share from every run that holds it
	debitReturns                               // what is returned is not spent
	debitGrants                                // nor is what is granted
	grantFromItsPart                           // a grant does not count in runs that were over when it was made
	chargeHandedBack                           // what a handed-back bucket spent under its other name counts
	loanUnderItsName                           // a loan from before a reset pays for nothing that was spent after it
	rememberPastStarts                         // the node may have acted in windows from before its start
	rememberStretches                          // the node remembers where its clock was before a jump
	obeyHorizon                                // a roster governs only from its beginning up to the horizon
	writeRecords                               // spending is recorded
	debitFirst                                 // a donor records a gift before it answers
	matchIncarnation                           // gifts to earlier incarnations do not count
	mergeByMaximum                             // cells are merged by maximum, not added up
	adoptOverflow                              // a bucket takes over the count of its overflow cell
	noHandBackToCell                           // a handed-back bucket cannot begin in an overflow cell
	packGifts                                  // the packed form keeps gifts and loans
	voidHeadroom                               // headroom ends when other code gets the bucket
	leaverStops                                // a leaver stops spending and giving
	inheritCovered                             // a leaver's share counts only in windows that its list covers
	inheritWithCounters                        // an heir inherits nothing in a window whose counters it has lost
	restartEmpty                               // token buckets hold only what is proven after a restart
	donorWaits                                 // a donor takes nothing back while the lease runs
	lendOwnOnly                                // borrowed tokens are not lent on
	leaseOnce                                  // a lease is taken once, however often the answer arrives
	leaseExpires                               // a lease ends for its receiver
	rostersOverlap                             // old and new roster both bind token buckets for a while
	refundWithinRoom                           // a refund leaves out what would have overflowed meanwhile
	recordSpentTokens                          // what a token bucket holds is recorded
	recordLentTokens                           // also after a loan
	recordCrowdedTokens                        // a bucket without room for its record counts as empty
	replayRosters                              // a proof goes through all rosters since its beginning
	censusOfSpending                           // a census fills only buckets that no node has touched
	censusOfAll                                // a node that a census lacks may have spent everything
	keepPledges                                // a node takes no more than it has pledged
	pledgeGifts                                // gifts count towards the pledge
	resumePledges                              // a lost window stays lost until the earlier pledges are known
	inheritUnpledged                           // an heir gets only what a removed node has not pledged
	chargeLostHeir                             // a lost heir's pledge also counts against the shares that it had inherited
	awaitOverdue                               // a request waits for a busy peer; without it, clients that keep their limit are refused
	noteLateAnswers                            // an answer that arrives late also shows that a peer is busy
	newestDenial                               // a denial that newer counters have overtaken does not stop the asks to that peer
	awaitRoundTrips                            // the short wait lasts some round trips, however long they take
	awaitProgress                              // a request waits on while the pieces of its token keep coming
	moveOvertaken                              // a request that finds nothing in a part that is over tries the next one
	saveDebts                                  // a debt is written before Spend returns
	repeatNotes                                // an origin repeats its debts
	newestNote                                 // a late note does not replace a newer one
	expireUnused                               // units that pay one debt do not expire for another

	safeguardsEnd // the first unused bit
)
