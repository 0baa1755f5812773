package policy

import (
	"slices"
	"sync/atomic"

	"sluice/limiter"
)

// DecisionCount counts the decisions of one policy, from the server's start or from when the policy was added. Plans and keys'
// own limits count under the name of their layer's policy.
type DecisionCount struct {
	Policy    string
	Admitted  uint64
	Refused   uint64
	Undecided uint64
	Waited    uint64 // of all these, decisions that waited for a message of another node
}

// decisionStripes is how many cells a policy's counts are spread over. The bucket chooses the cell, so different clients
// rarely contend for one. The requests of one bucket contend for the limiter's lock anyway.
const decisionStripes = 16

// decisionCell fills a cache line.
type decisionCell struct {
	admitted, refused, undecided, waited atomic.Uint64
	_                                    [32]byte
}

// decisions counts what policies decide, by Limit.index.
type decisions struct {
	names []string
	cells []*[decisionStripes]decisionCell
}

// newDecisions returns counters for names. It continues those that last has under the same name; last may be nil.
func newDecisions(names []string, last *decisions) *decisions {
	d := &decisions{names: names, cells: make([]*[decisionStripes]decisionCell, len(names))}
	for i, name := range names {
		if last != nil {
			j := slices.Index(last.names, name)
			if j >= 0 {
				d.cells[i] = last.cells[j]
				continue
			}
		}
		d.cells[i] = new([decisionStripes]decisionCell)
	}
	return d
}

// note counts one policy's verdict. whole is the outcome of all policies together. If only another policy refused, nothing is
// counted.
func (d *decisions) note(index int, bucket *limiter.BucketID, v *limiter.Verdict, whole limiter.Outcome) {
	cell := &d.cells[index][bucket[len(bucket)-1]%decisionStripes]
	switch {
	case whole == limiter.Admitted:
		cell.admitted.Add(1)
	case v.Outcome == limiter.Refused:
		cell.refused.Add(1)
	case v.Outcome == limiter.Undecided:
		cell.undecided.Add(1)
	default:
		return
	}
	if v.Waited {
		cell.waited.Add(1)
	}
}

// Decisions returns the counts of all enforced policies, in a stable order. They include the sign-in guard, as sign_in_*. Safe
// for concurrent use.
func (set *Settings) Decisions() []DecisionCount {
	d := set.decisions
	out := make([]DecisionCount, 0, len(d.names))
	for i, name := range d.names {
		isShadow := slices.ContainsFunc(set.shadows.policies, func(p *Limit) bool { return p.index == i })
		if isShadow {
			continue
		}
		n := DecisionCount{Policy: name}
		for j := range d.cells[i] {
			cell := &d.cells[i][j]
			n.Admitted += cell.admitted.Load()
			n.Refused += cell.refused.Load()
			n.Undecided += cell.undecided.Load()
			n.Waited += cell.waited.Load()
		}
		out = append(out, n)
	}
	return out
}
