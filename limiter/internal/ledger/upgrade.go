package ledger

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// clockMargin is how long after the end of a window its counters are still listed, in case the log's time is behind.
const clockMargin = 3_600_000

// LongCounts lists the counters that may belong to quotas at the Unix millisecond ms. The ledger cannot tell quotas from rates, so
// it lists all windows that are longer than an hour.
//
// The counters are this node's (list 0), and those that it has inherited from the given leavers (list 1 and up). The entries of
// one call of visit belong to one bucket, and have its original ID. What a reset has ended is left out.
//
// The result covered holds the leavers whose lists this node has. The counters of a subwindow are incomplete if it began at or
// before a time in lost, rounded down to a whole window. The first time is for this node's list, and the second for the others.
func (l *Ledger) LongCounts(
	ms int64, leavers []string, visit func(list int, entries []roster.HandoffEntry),
) (covered []string, lost [2]int64) {
	v := l.View.Load()
	originals := map[rule.BucketID]rule.BucketID{}
	if v.Generations != nil {
		for id, generation := range v.Generations.Names {
			originals[generation.ID] = id
		}
	}
	var group []roster.HandoffEntry
	add := func(number int, list *roster.HandoffList, entries []roster.HandoffEntry) {
		through := &lost[min(number, 1)]
		if *through = max(*through, list.LostThrough); list.Ended > ms+list.Slack {
			*through = max(*through, list.Ended) // the clock was ahead, so counters may have been dropped early
		}
		for i, e := range entries {
			g := rule.NewGrid(e.Span, e.Alg)
			if e.WholeWindow {
				e.N, e.WholeWindow = g.Nearest(e.N, ms), false
			}
			if g.MayBeQuota() && e.N >= g.First(g.At(ms-clockMargin)) && inForce(v, originals, &e) {
				if e.Lost {
					*through = max(*through, g.Begin(e.N))
				} else {
					group = append(group, e)
				}
			}
			if len(group) > 0 && (i+1 == len(entries) || entries[i+1].ID != entries[i].ID) {
				visit(number, group)
				group = group[:0]
			}
		}
	}
	own, others, _ := l.handoffLists(nil)
	var block []roster.HandoffEntry
	for shard := range l.Shards {
		block = l.handoffEntries(shard, own, block[:0])
		add(0, own, block)
	}
	for _, list := range others {
		if list.OfPledges() || !slices.Contains(leavers, list.Leaver) {
			continue
		}
		covered, block = append(covered, list.Leaver), nil
		if entries := list.Entries.Load(); entries != nil {
			block = *entries
		}
		add(len(covered), list, block)
	}
	return covered, lost
}

// inForce gives e the original ID of its bucket, and reports whether e was counted under the ID that the bucket's latest reset
// prescribes for its subwindow. The parameter originals maps the IDs that resets have given to the original ones.
func inForce(v *roster.View, originals map[rule.BucketID]rule.BucketID, e *roster.HandoffEntry) bool {
	id := e.ID
	if original, ok := originals[id]; ok {
		e.ID = original
	}
	return v.Name(e.ID, e.Span.Window(), e.Grid().End(e.N)-1) == id
}
