package checker

import (
	"net/http"
	"slices"
	"time"
)

// This file has all that on_failure = "serve" allows beyond "refuse". Balances, usage and writes have no such allowance.

// savedWindow is the shortest window whose shares survive kill -9.
const savedWindow = time.Minute

// drawWait is limits.draw_wait. A request under a quota that has waited longer for the log may pass without an allowance.
const drawWait = 250 * time.Millisecond

// excess returns by how many units the admissions of a period may exceed their limit. For a rate in windows, it is 0 if no
// fault touched the window of any admission.
func (h *History) excess(l *Limit, admitted []*Request, period Span) int64 {
	if !h.Serve {
		return 0
	}
	if l.Algorithm == TokenBucket {
		// A share that is lost, or that passes to another node, starts empty. Its burst counts as missing until it has filled.
		filling := h.RefillDelay + l.Window*time.Duration(l.Burst)/time.Duration(l.Units)
		lost, unreachable := h.sharesInDoubt(l, h.faultsIn(Span{period.Call.Add(-filling), period.Return}), period)
		return lost + unreachable
	}
	faults := h.faultsIn(period)
	var inDoubt, late int64
	var certain []*Request
	for _, r := range admitted {
		if slices.ContainsFunc(faults, func(f Fault) bool { return r.overlaps(f.From, f.Recovered) }) {
			inDoubt += r.Cost
		} else if r.Return.Sub(r.Call) > drawWait {
			late += r.Cost
		} else {
			certain = append(certain, r)
		}
	}
	if l.Quota {
		return late + min(inDoubt, h.quotaLeft(l, faults, certain))
	}
	// Shares that are only out of reach cannot be spent again after the recovery.
	lost, unreachable := h.sharesInDoubt(l, faults, period)
	return lost + min(inDoubt, unreachable) + h.lostBefore(l, faults, period)
}

// lostBefore returns the shares that were lost before the period, but within the sliding window of its first admission. Nodes can
// spend such a share in doubt, and again from the ledger as the window moves on. A loss lasts until the next roster governs.
func (h *History) lostBefore(l *Limit, counted []Fault, period Span) int64 {
	if l.Algorithm != Sliding {
		return 0
	}
	earlier := h.faultsIn(Span{period.Call.Add(-l.Window - h.RefillDelay), period.Call})
	lost, _ := h.sharesInDoubt(l, slices.DeleteFunc(earlier, func(f Fault) bool { return slices.Contains(counted, f) }), period)
	return lost
}

// quotaLeft adds up what was left of a quota at each fault. Nodes that cannot reach the log divide that among themselves.
func (h *History) quotaLeft(l *Limit, faults []Fault, certain []*Request) (sum int64) {
	for _, f := range faults {
		left := l.Units
		for _, r := range certain {
			if r.Return.Add(h.Staleness).Before(f.From) {
				left -= r.Cost
			}
		}
		sum += max(left, 0)
	}
	return sum
}

// sharesInDoubt returns the units of a rate that the faults have lost, and those that they have put out of the reach of some side.
// Each loss of data counts. Other harm counts once for each node and window, however often it comes back.
func (h *History) sharesInDoubt(l *Limit, faults []Fault, period Span) (lost, unreachable int64) {
	type cause struct {
		harm Harm
		node string
	}
	counted := map[cause]int64{}
	for _, f := range faults {
		// These faults decide who has which shares.
		past := Span{f.From.Add(-2*l.Window - h.RefillDelay), period.Return}
		earlier := h.faultsIn(past)
		members, healthy := h.count(past, earlier)
		whole := l.capacity(&f, period)
		share, others := whole, whole
		if members-healthy == 1 && !includes(earlier, Joining, Leaving) {
			// The shares are equal, but for rounding.
			share, others = whole/members+1, whole-whole/members
		}
		once := func(units int64) int64 {
			if l.Algorithm == TokenBucket { // it has no windows
				return units
			}
			c := cause{f.Harm, f.Node}
			added := max(units-counted[c], 0)
			counted[c] += added
			return added
		}
		switch {
		case f.Harm == DataLost:
			lost += share
		case f.Harm == Joining || f.Harm == Leaving:
			// The new set of members divides lost shares again. A node that leaves does not hand over short windows.
			if includes(earlier, DataLost) || l.Window < savedWindow {
				lost += share
			} else {
				unreachable += share
			}
		case f.Node == "": // each node may be a side
			unreachable += once((members - 1) * whole)
		case f.Harm == Down:
			units := once(share)
			unreachable += units
			if l.Window < savedWindow && l.Algorithm != TokenBucket {
				lost += units
			}
		default: // the node is one side, and the rest is the other
			unreachable += once(share + others)
		}
	}
	return lost, unreachable
}

// capacity returns the sum of all shares. For a token bucket, it includes the refill during the fault.
func (l *Limit) capacity(f *Fault, period Span) int64 {
	if l.Algorithm != TokenBucket {
		return l.Units
	}
	if f.From.After(period.Call) {
		period.Call = f.From
	}
	if !f.Recovered.IsZero() && f.Recovered.Before(period.Return) {
		period.Return = f.Recovered
	}
	return l.Burst + int64(max(period.Return.Sub(period.Call), 0))*l.Units/int64(l.Window)
}

// knownSince returns the earliest moment whose state may decide a call about a key. A node that may have no leader accepts what it
// knew before the faults. The balancer avoids such a node if others have a leader.
func (h *History) knownSince(c *KeyCall) time.Time {
	if c.Action != Use || c.Status != http.StatusOK {
		return c.Call
	}
	since := c.Call
	if faults := h.faultsIn(c.Span); h.Serve && len(faults) > 0 {
		if anyHits(faults, c.Node) || !h.hasMajority(c.Call, faults) || c.Node == Balancer && !h.steady(c.Span) {
			since = slices.MinFunc(append(faults, Fault{From: since}), func(a, b Fault) int { return a.From.Compare(b.From) }).From
		}
	}
	return since.Add(-h.Staleness)
}

// slotInDoubt reports whether the leader may not know of a stream's slot. A node takes slots without asking while the log does not
// answer, and a node that is cut off keeps its slots.
func (h *History) slotInDoubt(s Stream) bool {
	return h.Serve && (len(h.faultsIn(Span{s.First.Add(-answerWithin), s.First})) > 0 || anyHits(h.faultsIn(Span{s.First, s.Last}), s.Node))
}
