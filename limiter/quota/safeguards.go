package quota

// Safeguards numbers the precautions, and 0 is none. Without any one of them, a quota can be exceeded, a charge lost or a client refused
// wrongly. Only the simulator switches them off, one at a time, to prove that each is needed and that its checks notice the lack.
type Safeguards uint64

// The comment of each safeguard says what holds while the safeguard is on.
const (
	// IgnoreRepeats: the state machine ignores a Sync that is not newer than the node's last one.
	IgnoreRepeats Safeguards = iota + 1
	// NewFileLoses: a node that names another file loses its allowances.
	NewFileLoses
	// LostIsSpent: a lost allowance counts as spent.
	LostIsSpent
	// LostInItsPart: a lost allowance counts in its own part, and not in the present one.
	LostInItsPart
	// KeepWithinOut: Keep counts only up to what is left of the allowance.
	KeepWithinOut
	// ItemNamesAllowance: an item's totals count only for the allowance that it names.
	ItemNamesAllowance
	// HorizonCaps: the log's time does not pass the horizon.
	HorizonCaps
	// TimeNeverFalls: a leader with a slower clock does not move the log's time back.
	TimeNeverFalls
	// OnlyEmptyMoves: an allowance moves to the present part only if the node keeps nothing of it.
	OnlyEmptyMoves
	// OutStaysInPart: the allowance of an ended part is in the load as long as the part is in the window.
	OutStaysInPart
	// TailCounts: the units of a sliding window's tail count until their last admission is a window old.
	TailCounts
	// OwedCounts: a debt is part of the load.
	OwedCounts
	// IdlePartsPay: parts without any item pay debts too.
	IdlePartsPay
	// PayAtNewLimit: below StrictLevel, parts without any item pay at the limit of the next item, because no Relimit tells them.
	PayAtNewLimit
	// RefundToItsPart: a refund goes to the part of its advance.
	RefundToItsPart
	// PruneChecksAgain: the state machine checks for itself that a record holds nothing before it deletes the record.
	PruneChecksAgain
	// PruneSparesDebts: a record with a debt is not deleted.
	PruneSparesDebts
	// PruneSparesAllowances: a record with an allowance is not deleted, however old or empty the allowance is.
	PruneSparesAllowances
	// OwnBackupKeeps: a cluster that restores its own backup keeps its present records.
	OwnBackupKeeps
	// RestoreLosesSilent: a restore counts the allowances of nodes that did not report for the backup as spent.
	RestoreLosesSilent

	// OneSyncAtATime: a node sends no other Sync until it has applied the last one.
	OneSyncAtATime
	// LowerFirst: a node lowers its ceiling before it sends a smaller Keep.
	LowerFirst
	// RaiseAfterSync: a node does not raise its ceiling while its item is under way.
	RaiseAfterSync
	// KeepHolds: Keep includes the units that requests hold.
	KeepHolds
	// CountInFile: a node writes what it has spent to its file before it answers.
	CountInFile
	// FileNamesAllowance: after a start, the file's totals count only for the allowance that they name.
	FileNamesAllowance
	// FirstSyncEmpty: a new process uses no allowance until it has applied its own first Sync.
	FirstSyncEmpty
	// ReturnWhenShort: a node that sees a new Short returns what it does not use.
	ReturnWhenShort
	// NoSpareWhenShort: for a second after a new Short, a node draws no more than its requests need.
	NoSpareWhenShort
	// ItemAfterRequest: only an item that was built after a request came answers the request.
	ItemAfterRequest
	// RepeatRefusal: for a second after a refusal for units that other nodes hold, a node does not ask the log again.
	RepeatRefusal
	// EndsByOwnClock: a node stops using an allowance when its part ends by the node's clock.
	EndsByOwnClock
	// LogDecides: for the requests that waited for a draw, only the log's time counts.
	LogDecides
	// LoadChecked: a node admits only while the load is within the request's limit.
	LoadChecked
	// LocalRefusal: a node refuses a used-up quota without asking the log.
	LocalRefusal
	// RefusalByOwnClock: before such a refusal, the node advances its copy of the record to the time of its own clock.
	RefusalByOwnClock
	// RefillNeedsFree: a node refills in the background only if units are free.
	RefillNeedsFree
	// RefundNotAcrossReset: the refund of an advance from before a reset does not count after it.
	RefundNotAcrossReset
	// ChargeNotAcrossReset: a carry from before a reset does not count after it. Nor does the rest of an earlier request's cost.
	ChargeNotAcrossReset
	// CarryWhileClosing: a charge waits for the next allowance if the present one is being deleted, or is an offer that the
	// item under way will replace.
	CarryWhileClosing

	// BookingInItsPart: a booking counts in the part that has served it, and not in the present one.
	BookingInItsPart
	// BookingAwaitsTime: a booking waits until the log's time and its item's dates have caught up after an outage.
	BookingAwaitsTime
	// OwnClockIfBehind: while the log's time is behind, the node's clock ends a part even for the requests that waited for a draw.
	OwnClockIfBehind
	// ShareSurvivesRestart: the bookings of earlier processes count against what a node may spend without the log.
	ShareSurvivesRestart

	// AheadOnlyFree: a successor gets only the free units of the next part.
	AheadOnlyFree
	// SuccessorInLoad: a successor is in the load of its part, even before the log knows that its node has renewed.
	SuccessorInLoad
	// LostSuccessorIsSpent: the successor of a holder that is lost during its part counts as spent.
	LostSuccessorIsSpent
	// RenewalSplitsTotal: what a node has spent before a renewal counts in the ended part.
	RenewalSplitsTotal
	// ResetSplitsTotal: it counts in the ended period even if a reset has deleted the allowance.
	ResetSplitsTotal
	// RenewByLogTime: a node renews when the part has ended by the log's time, and not by its own clock.
	RenewByLogTime
	// RenewBetweenItems: a node does not renew while its item is under way.
	RenewBetweenItems
	// RenewAfterHolds: a node does not renew while requests hold units of the ended part.
	RenewAfterHolds
	// LostNeverRenews: a node does not renew after it was removed.
	LostNeverRenews
	// RenewalInFile: a new process finds the renewals that its predecessor has not reported.
	RenewalInFile

	// SharesInDoubt: the old share of a node that has not reported its ledger is in the load.
	SharesInDoubt
	// DoubtToHorizon: that share is in the load in all parts up to Upgrade.Horizon.
	DoubtToHorizon
	// LoansReported: what the other nodes have lent is in the load too.
	LoansReported
	// ReportOnce: a record adopts each node's report once.
	ReportOnce
	// ResetEndsOldCounts: a record adopts no report after a reset.
	ResetEndsOldCounts

	// EndedWindowPays: what a window gets back after its end pays the debt that it has passed on. It is the first safeguard whose
	// schedules play one event at the end of a window.
	EndedWindowPays
	// OutlivedCounts: the cost of an advance counts against the limit even after the advance's window has ended.
	OutlivedCounts
	// BillingDayInTime: a new billing day is refused if the period has ended for which its dates were computed.
	BillingDayInTime
	// ShrinkWithLimit: a node that hears of a lower limit returns what is too much for it, also of its successor.
	ShrinkWithLimit
	// ExcessInItsPart: what a node has spent beyond its allowance counts in the allowance's window, even if it is reported later.
	ExcessInItsPart
	// EndedKeepsLimit: an ended window takes a cost under the limit that has admitted the request.
	EndedKeepsLimit
	// ClosedStays: a request that its period no longer waits for does not change that period.
	ClosedStays

	// ReferenceOnce: a balance takes each reference once. It is the first safeguard of balances, holds and slots.
	ReferenceOnce
	// RefillOnce: a period brings one refill.
	RefillOnce
	// CostInItsEra: a cost is booked on the grants that were open when its units were set aside.
	CostInItsEra
	// RenewOnlyIfCovered: an allowance moves to the present era only if the open grants cover it.
	RenewOnlyIfCovered
	// StopAtGrantEnd: a node stops using an allowance when a grant ends, in the log or by its own clock.
	StopAtGrantEnd
	// AskBeforeEmpty: a node asks the log before it says that a balance is too low.
	AskBeforeEmpty
	// RepeatEmpty: for a second after such a refusal, the node does not ask again.
	RepeatEmpty
	// SettleOnce: only an open hold can be settled.
	SettleOnce
	// HoldsExpire: the leader ends expired holds.
	HoldsExpire
	// ExpiryMargin: it does so only after a margin for the clocks.
	ExpiryMargin
	// NodesLapse: the leader ends the lease of a silent node.
	NodesLapse
	// LapseNamesSync: a Lapse is ignored if the node has sent a later Sync.
	LapseNamesSync
	// LeaseFromSending: a lease begins when its Sync is first sent, and not when it is applied.
	LeaseFromSending
	// CancelAtLeaseEnd: the requests that have slots are cancelled when the lease ends.
	CancelAtLeaseEnd
	// RemovalKeepsSlots: a removed node keeps its slots until it lapses.
	RemovalKeepsSlots
	// RunningKeepsEra: a request is charged in the era that has admitted it, even if its allowance has moved to the next one.
	RunningKeepsEra

	// IdleRefillsPay: periods without a command pay a balance's debt. It is the first safeguard of quiet clusters.
	IdleRefillsPay
	// AwaitRefill: no hold opens or is charged, and no balance changes, while a refill is due that the command cannot bring.
	AwaitRefill
	// SettlementHasDates: a settlement counts in a quota by its own dates, and not by those of the hold's opening.
	SettlementHasDates
	// IdleRefillsAwaitCosts: periods without a command also pay the costs that come later.
	IdleRefillsAwaitCosts
	// AwaitLogTime: holds and changes of balances wait while the log's time is from before an outage.
	AwaitLogTime
	// StopAfterIdlePeriod: a node stops using a balance's allowance when a whole period has passed without its refill.
	StopAfterIdlePeriod

	// endOfSafeguards must follow the last safeguard. The simulator switches off each one before it.
	endOfSafeguards
)

// Lacks reports whether a safeguard is switched off. The receiver is the one that is.
func (s Safeguards) Lacks(g Safeguards) bool { return s == g }

// Keeps reports whether a safeguard is in force.
func (s Safeguards) Keeps(g Safeguards) bool { return !s.Lacks(g) }
