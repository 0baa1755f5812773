package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// The algorithms, as the configuration names them.
const (
	Fixed       = "fixed_window"
	Sliding     = "sliding_window"
	TokenBucket = "token_bucket"
)

// Month is the Window of a calendar month in UTC.
const Month time.Duration = -1

const (
	// advancesPerLimit says which part of a limit a node may borrow in advance from each peer.
	advancesPerLimit = 32
	// rateMargin covers the whole milliseconds in which nodes read the clock.
	rateMargin = 2 * time.Millisecond
	// quotaMargin is twice limits.max_clock_skew. The leader's clock decides when the window of a quota ends.
	quotaMargin = 2 * time.Second
)

// Limit is a rate or a quota.
type Limit struct {
	Name      string
	Algorithm string
	Units     int64
	Window    time.Duration
	Burst     int64 // of a token bucket
	Quota     bool  // a restore allows no excess
	// Configured is false for a limit that clients send with their requests.
	Configured bool
	Greedy     bool // its clients ask for more than it admits
}

// Restore is a run of `sluice limits restore --yes`, with the fields of its announcement.
type Restore struct {
	Span
	Excess     []Excess `json:"excess"`
	MaxPercent int64    `json:"max_percent"`
	Refills    bool     `json:"refills_token_buckets"`
}

// Excess says by how much configured limits may be exceeded.
type Excess struct {
	Limits    []string `json:"limits"`
	Algorithm string   `json:"algorithm"`
	Seconds   int64    `json:"window_seconds"`
	Percent   int64    `json:"percent"`
}

// excess returns the units that r announces for a limit. r lists the configured limits, and MaxPercent applies to all others.
func (r *Restore) excess(l *Limit) int64 {
	switch {
	case l.Quota:
		return 0
	case l.Algorithm == TokenBucket && r.Refills:
		return l.Burst
	case l.Algorithm == TokenBucket:
		return 0
	}
	percent := r.MaxPercent
	if l.Configured {
		percent = 0
	}
	for _, e := range r.Excess {
		if e.Algorithm == l.Algorithm && time.Duration(e.Seconds)*time.Second == l.Window {
			percent = e.Percent
		}
	}
	return (l.Units*percent + 99) / 100
}

// bucket is the requests of one client under one limit.
type bucket struct {
	limit    *Limit
	number   int
	first    time.Time  // the earliest call
	admitted []*Request // by Return
	refusals int
}

func (h *History) buckets() []*bucket {
	type name struct {
		limit  string
		number int
	}
	var all []*bucket
	byName := map[name]*bucket{}
	for i := range h.Requests {
		r := &h.Requests[i]
		b := byName[name{r.Limit, r.Bucket}]
		if b == nil {
			b = &bucket{limit: &h.Limits[slices.IndexFunc(h.Limits, func(l Limit) bool { return l.Name == r.Limit })], number: r.Bucket, first: r.Call}
			all, byName[name{r.Limit, r.Bucket}] = append(all, b), b
		}
		if r.Call.Before(b.first) {
			b.first = r.Call
		}
		if r.Allowed {
			b.admitted = append(b.admitted, r)
		} else if r.refused() {
			b.refusals++
		}
	}
	for _, b := range all {
		slices.SortFunc(b.admitted, func(x, y *Request) int { return x.Return.Compare(y.Return) })
	}
	return all
}

// period is a time in which a bucket has certainly admitted the given number of units.
type period struct {
	Span
	units, bound int64 // the bound includes the allowed excess
}

// over returns by how many units the period exceeds its bound. It is negative if units are left.
func (p period) over() int64 { return p.units - p.bound }

// fullest returns the period that is closest to its bound, or furthest beyond it.
func (h *History) fullest(b *bucket) period {
	if b.limit.Algorithm == TokenBucket {
		return h.fullestOfTokens(b)
	}
	// A bucket that is first used after a restore has no spending that the restore could forget.
	restores := slices.DeleteFunc(slices.Clone(h.Restores), func(r Restore) bool { return r.Return.Before(b.first) })
	return h.fullestWindow(b, restores)
}

// fuller returns the fuller of two periods, after it has added to the bound of next what the faults allow.
func (h *History) fuller(best, next period, l *Limit, admitted []*Request) period {
	if next.over() <= best.over() {
		return best
	}
	next.bound += h.excess(l, admitted, next.Span)
	if next.over() <= best.over() {
		return best
	}
	return next
}

// part returns the number of the window, or of the sliding window's millisecond, that holds t.
func (l *Limit) part(t time.Time) int64 {
	if l.Window == Month {
		year, month, _ := t.UTC().Date()
		return int64(12*year + int(month))
	}
	return t.UnixMilli() / (l.Window.Milliseconds() / l.parts())
}

func (l *Limit) parts() int64 {
	if l.Algorithm == Sliding {
		return l.Window.Milliseconds()
	}
	return 1
}

// fullestWindow charges each window with the admissions whose whole span lies in it. A sliding window can begin in any millisecond.
func (h *History) fullestWindow(b *bucket, restores []Restore) period {
	l, margin := b.limit, rateMargin
	if l.Quota {
		margin = quotaMargin
	}
	fullest := period{bound: l.Units}
	lastPart := func(r *Request) int64 { return l.part(r.Return.Add(margin)) }
	// A restore does not excuse what was admitted before it.
	begun := func(by *Request) []Restore {
		n, _ := slices.BinarySearchFunc(restores, by.Return, func(r Restore, t time.Time) int { return r.Call.Compare(t) })
		return restores[:n]
	}
	for i, newest := range b.admitted {
		last := lastPart(newest)
		if !h.Serve && i+1 < len(b.admitted) && lastPart(b.admitted[i+1]) == last && len(begun(b.admitted[i+1])) == len(begun(newest)) {
			continue // the next admission gives a fuller period with the same bound
		}
		first, p := last-l.parts()+1, period{Span: newest.Span, bound: l.Units}
		var admitted []*Request
		for j := i; j >= 0 && lastPart(b.admitted[j]) >= first; j-- {
			if r := b.admitted[j]; l.part(r.Call.Add(-margin)) >= first {
				admitted = append(admitted, r)
				p.units += r.Cost
				if r.Call.Before(p.Call) {
					p.Call = r.Call
				}
			}
		}
		for _, r := range begun(newest) {
			if l.part(r.Return) >= first {
				p.bound += r.excess(l)
			}
		}
		fullest = h.fuller(fullest, p, l, admitted)
	}
	return fullest
}

// fullestOfTokens tries every period from a call to a return. A restore may fill the bucket as late as RefillDelay after its own return,
// even if the bucket was first used in between.
func (h *History) fullestOfTokens(b *bucket) period {
	l := b.limit
	calls, returns := make([]int64, len(b.admitted)), make([]int64, len(b.admitted)) // Unix microseconds
	for i, r := range b.admitted {
		calls[i], returns[i] = r.Call.Add(-rateMargin).UnixMicro(), r.Return.Add(rateMargin).UnixMicro()
	}
	fullest, window := period{bound: l.Burst}, l.Window.Microseconds()
	for start, from := range calls {
		units, capacity, coming := int64(0), l.Burst, h.Restores
		for len(coming) > 0 && coming[0].Return.Add(h.RefillDelay).UnixMicro() < from {
			coming = coming[1:]
		}
		begin, _ := slices.BinarySearch(returns, from)
		excess := int64(0) // is costly to compute, and only grows with the period
		for i := begin; i < len(calls); i++ {
			if calls[i] < from {
				continue
			}
			for ; len(coming) > 0 && coming[0].Call.UnixMicro() <= returns[i]; coming = coming[1:] {
				capacity += coming[0].excess(l)
			}
			units += b.admitted[i].Cost
			p := period{Span{b.admitted[start].Call, b.admitted[i].Return}, units, capacity + (returns[i]-from)*l.Units/window}
			if p.over()-excess > fullest.over() {
				excess = h.excess(l, b.admitted[begin:i+1], p.Span)
			}
			p.bound += excess
			if p.over() > fullest.over() {
				fullest = p
			}
		}
	}
	return fullest
}

func (h *History) checkLimits() (found []Violation) {
	for _, b := range h.buckets() {
		if p := h.fullest(b); p.units > p.bound {
			found = append(found, violation(LimitExceeded, "bucket %d of %q admitted %d units from %s to %s, want at most %d",
				b.number, b.limit.Name, p.units, clock(p.Call), clock(p.Return), p.bound))
		}
	}
	return found
}

// MostUnlisted returns the most units of a window of over a minute that a client lacks at the end of s, because nodes have lost
// their counts or have left. The status does not list those units, and a restore does not give them back. The client was active
// during s, and its requests cost 1. docs/reference/guarantees.md#borrowed-units states the bound.
func (h *History) MostUnlisted(l *Limit, s Span) (units int64) {
	members, _ := h.count(s, nil)
	for _, f := range h.faultsIn(s) {
		if !slices.Contains([]Harm{DataLost, FullDisk, Leaving}, f.Harm) {
			continue
		}
		units += 2 * (members - 1) * (l.Units/advancesPerLimit + 1) // borrowed from each peer, and lent to it
		if l.Algorithm == Sliding {
			units += h.movedShare(l, &f, s.Return)
		}
	}
	return units
}

// MostLostInCrashes is like MostUnlisted, for the loans that were on their way back to processes that ended during s.
func (h *History) MostLostInCrashes(l *Limit, s Span) (units int64) {
	members, _ := h.count(s, nil)
	for _, f := range h.faultsIn(s) {
		if f.Harm == Down {
			units += (members - 1) * (l.Units/advancesPerLimit + 1)
		}
	}
	return units
}

// movedShare returns the most by which the share of f's node can have grown before f took its counts, in the sliding window that
// is open at t. For a node that leaves, it includes by how much the share can have shrunk.
//
// The history does not show the rosters. But a node enters or leaves the roster only if it joins, leaves or falls silent. Of at least
// three members, each such node moves at most a third of the limit to one node, and at most a third away from it.
func (h *History) movedShare(l *Limit, f *Fault, t time.Time) (units int64) {
	before := Span{t.Add(-l.Window - h.RefillDelay), f.From}
	if f.Harm != DataLost { // the counts can go at any time until the recovery
		before.Return = cmp.Or(f.Recovered, t)
	}
	for _, earlier := range h.faultsIn(before) {
		if slices.Contains([]Harm{Down, Paused, CutOff, FullDisk, Joining, Leaving}, earlier.Harm) {
			units += l.Units/3 + 1
		}
	}
	if f.Harm == Leaving {
		return 2 * units
	}
	return units
}

// MostSpent returns the most units that a bucket can have in the window that is open at t, and after t.
func (h *History) MostSpent(l *Limit, bucket int, t time.Time) (units int64) {
	begin := t.Add(-l.Window - rateMargin)
	for _, r := range h.Requests {
		if r.Limit != l.Name || r.Bucket != bucket || r.refused() || r.Status == Unsent {
			continue
		}
		if r.Status == Unknown || !r.Return.Before(begin) { // a paused node may handle a request long after its client gave up
			units += r.Cost
		}
	}
	return units
}

// unprovenLimits requires each greedy limit to have a bucket that was refused, and had at most a tenth left. A token bucket gains
// while requests are under way, so it may have a quarter left.
func (h *History) unprovenLimits() (missing []string) {
	proven := map[string]bool{}
	for _, b := range h.buckets() {
		l := b.limit
		if p := h.fullest(b); l.Greedy && b.refusals > 0 && p.bound-p.units <= cmp.Or(l.Burst/4, l.Units/10) || !l.Greedy && len(b.admitted) > 0 {
			proven[l.Name] = true
		}
	}
	for _, l := range h.Limits {
		switch {
		case proven[l.Name]:
		case l.Greedy:
			missing = append(missing, fmt.Sprintf("no client has reached the limit %q", l.Name))
		default:
			missing = append(missing, fmt.Sprintf("the limit %q has admitted nothing", l.Name))
		}
	}
	return missing
}
