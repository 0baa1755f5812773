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
		*through = max(*through, list.LostThrough)
		if list.Ended > ms+list.Slack {
			*through = max(*through, list.Ended) // the clock was ahead, so counters may have been dropped early
		}
		for i, e := range entries {
			g := rule.NewGrid(e.Span, e.Alg)
			if e.WholeWindow {
				e.N = g.Nearest(e.N, ms)
				e.WholeWindow = false
			}
			countedAs := e.ID
			if original, ok := originals[countedAs]; ok {
				e.ID = original
			}
			if g.MayBeQuota() && e.N >= g.First(g.At(ms-clockMargin)) && inForce(v, &e, countedAs) {
				if e.Lost {
					*through = max(*through, g.Begin(e.N))
				} else {
					group = append(group, e)
				}
			}
			lastOfBucket := i+1 == len(entries) || entries[i+1].ID != entries[i].ID
			if len(group) > 0 && lastOfBucket {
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
		covered = append(covered, list.Leaver)
		block = nil
		if entries := list.Entries.Load(); entries != nil {
			block = *entries
		}
		add(len(covered), list, block)
	}
	return covered, lost
}

// inForce reports whether countedAs is the ID that the bucket's latest reset prescribes for e's subwindow. The entry
// e must have the bucket's original ID.
func inForce(v *roster.View, e *roster.HandoffEntry, countedAs rule.BucketID) bool {
	return v.Name(e.ID, e.Span.Window(), e.Grid().End(e.N)-1) == countedAs
}
