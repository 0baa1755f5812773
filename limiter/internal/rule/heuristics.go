package rule

// Heuristics is a bit set of rules that bring a cluster's verdicts closer to those of one exact counter. Unlike [Safeguards], none of
// them is needed to keep a limit.
//
// Only tests switch a heuristic off, by setting its bit in table.Table.Without. TestExact_HeuristicsMatter does so for every bit,
// and expects worse verdicts.
type Heuristics uint16

// The comment of each heuristic says what holds while it is on.
const (
	// AnnounceAdmissions: an admission causes an extra gossip round, unless the bucket is very far from its limit.
	AnnounceAdmissions Heuristics = 1 << iota
	// AnnounceRefusals: a refusal that has borrowed tokens causes an extra round.
	AnnounceRefusals
	// AnnounceLoans: a loan of tokens causes an extra round at both nodes.
	AnnounceLoans
	// RememberClaims: a node notes each claim in its entry about the peer, so that it accepts an answer that was overtaken.
	RememberClaims
	// RememberSpill: a peer can claim a share's spilled refill even after the share has spent, or has been packed.
	RememberSpill
	// ClaimOnDemand: a share of any burst claims refill as soon as a request or an ask lacks tokens.
	ClaimOnDemand
	// AwaitRounding: a client within its limit waits for the last few milliunits of a token, which the nodes lose by rounding.
	AwaitRounding
	// NameUsedUp: a refusal names each window that the cluster has used up, even if a peer's last report shows spare units.
	NameUsedUp

	// HeuristicsEnd is the first unused bit.
	HeuristicsEnd
)

// Keeps reports whether the heuristic x is in force, if h is the set of those that are switched off.
func (h Heuristics) Keeps(x Heuristics) bool { return h&x == 0 }
