package state

import "slices"

// Reasons of gaps. They are on disk and in reports.
const (
	GapNodeLost   = "node_lost"
	GapRecovery   = "recovery"
	GapRestore    = "restore"
	GapPowerLoss  = "power_loss"
	GapCountsLost = "counts_lost"
	GapUpgrade    = "upgrade"
)

// UsageGap is a time of which some usage may be missing. Times are Unix milliseconds.
type UsageGap struct {
	From   int64  `cbor:"1,keyasint"`
	Until  int64  `cbor:"2,keyasint"`
	Reason string `cbor:"3,keyasint"`
}

// UsageProgress says how much of a node's usage the state has.
type UsageProgress struct {
	Node  string `cbor:"1,keyasint"`
	Until int64  `cbor:"2,keyasint"` // the node has sent all that it counted before; Unix milliseconds
	Final bool   `cbor:"3,keyasint"` // the node leaves the cluster, and has sent everything
}

// NoteUsage records a node's progress, and the gaps that the node knows of. Repeating it changes nothing. Refused with
// CodeInvalid if a gap is not one that a node can report.
type NoteUsage struct {
	Progress UsageProgress `cbor:"1,keyasint"` // ignored without a node
	Gaps     []UsageGap    `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (NoteUsage) CommandType() uint16 { return TypeNoteUsage }

// UsageCoverage says which usage is missing, and which would be if a node were lost.
type UsageCoverage struct {
	Gaps  []UsageGap      `cbor:"1,keyasint"` // in the order in which they were added
	Nodes []UsageProgress `cbor:"2,keyasint"`
}

// maxUsageGaps bounds the gaps of one reason. It is part of the rules.
const maxUsageGaps = 32

// Add adds a gap, and joins it with those of its reason that it touches. If the reason has too many gaps, its two oldest become
// one. So no gap is forgotten.
func (c *UsageCoverage) Add(gap UsageGap) {
	gap.Until = max(gap.Until, gap.From+1) // the two times may come from different clocks
	var kept []UsageGap
	var same []int
	for _, old := range c.Gaps {
		switch {
		case old.Reason != gap.Reason:
			kept = append(kept, old)
		case old.From <= gap.Until && gap.From <= old.Until:
			gap = gap.Join(old)
		default:
			same, kept = append(same, len(kept)), append(kept, old)
		}
	}
	if len(same) >= maxUsageGaps {
		kept[same[0]] = kept[same[0]].Join(kept[same[1]])
		kept = slices.Delete(kept, same[1], same[1]+1)
	}
	c.Gaps = append(kept, gap)
}

// Join returns the gap that covers both g and other.
func (g UsageGap) Join(other UsageGap) UsageGap {
	return UsageGap{min(g.From, other.From), max(g.Until, other.Until), g.Reason}
}

// ProgressOf returns a node's progress. If the node has reported none, all is open since it joined.
func (c *UsageCoverage) ProgressOf(node NodeInfo) UsageProgress {
	for _, progress := range c.Nodes {
		if progress.Node == node.ID {
			return progress
		}
	}
	return UsageProgress{Node: node.ID, Until: node.JoinedAt}
}

// CompleteUntil returns the least progress of the nodes, or 0 if no node has reported any.
func (c *UsageCoverage) CompleteUntil() (until int64) {
	for i, n := range c.Nodes {
		if i == 0 || n.Until < until {
			until = n.Until
		}
	}
	return until
}
