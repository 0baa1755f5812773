package quota

// The levels from which the rules of older releases apply. A serving cluster has passed them all. The rules still compare with them,
// because a lagging follower, and a node that rebuilds its database, apply old entries as the release that wrote them did.
const (
	// TermsLevel is the level from which a cost is booked under the terms that admitted its request. It also brings negative and pooled
	// grants, RefillChange, notices for refusals, and the plan of a period.
	TermsLevel = 6
	// LossesLevel is the level from which the losses of balances are announced and added up.
	LossesLevel = 7
	// AdvancesLevel is the level from which nodes hold the advances of quotas, and do not spend them. It also brings undated labels,
	// and Balance.ReservesByEra.
	AdvancesLevel = 7
	// RenewalsLevel is the level from which a node draws ahead.
	RenewalsLevel = 8
	// PeriodEndLevel is the level from which the rules settle what crosses the end of a window. It brings Record.Ended, Booking.Outlived,
	// Book.Behind and Book.PeriodEnded.
	PeriodEndLevel = 9
	// WholeCostLevel is the level from which a cost above its advance belongs to the fixed window that has admitted the request, too.
	// It brings Record.EndedLimit.
	WholeCostLevel = 10
	// ErasLevel is the level from which an allowance of a balance remembers the era that it has left.
	ErasLevel = 11
	// TakenFromLevel is the cluster's level from which entries have TakenFrom.
	TakenFromLevel = 12
	// DatesLevel is the level from which the rules in idle.go apply. It brings Balance.CatchesUp, and the fields Now and Dates of commands.
	DatesLevel = 14
	// NoticesLevel is the level from which notices follow a customer's requests and settlements alone, and not the nodes' other items.
	// It also brings NotEmpty.
	NoticesLevel = 15
)
