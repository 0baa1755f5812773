package clock

import (
	"cmp"
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

// A stretch is a time in which this node's wall clock ran on evenly. Clocks jump: by hours if a machine starts with its clock
// in another time zone, and back once it has asked for the time. Each jump begins a stretch, and each stretch remembers by
// itself in which windows the node may have acted, and of which the counters may have been dropped. So a wrong reading costs
// nothing in the windows that no clock of this node was ever in.
//
// A strict node decides nothing beyond the horizon, so its clock leaves no trace there. Stretches are written to the mark's
// file before they are used. The horizon cannot replace them, because a single node raises its own horizon. Distrusting a new
// reading for some minutes would not do either: a node that starts with a slow clock would refuse requests for as long.
type Epoch struct {
	// From is the least clock reading that was acted on; to is at or above the beginning of every window acted in.
	From, To int64
	// MinWindow is below the length of every window acted in: if the clock is beyond the horizon, only windows that reach from the
	// one to the other are.
	MinWindow int64
	// Ended is the time by which windows were looked at for dropping. That of an earlier stretch runs on by the monotonic
	// clock, as the clock would have, so that windows that the clock may come back to stay. It waits if the clock is before it.
	Ended int64
	// Last is at or above the greatest clock reading acted on, once the clock has jumped away. It is not kept on the disk: what
	// an earlier process did is never audited.
	Last           int64
	Boot           uint64 // names the boot of the machine, or is one of the constants below
	EarlierProcess bool   // of an earlier process: only its records prove what it did, and only in the same boot
}

const (
	// StepMillis is how far the wall clock may move against the monotonic one, between two looks, within a stretch.
	StepMillis = int64(1000)
	// MaxEpochs is how many are remembered; further ones are taken together with their neighbours.
	MaxEpochs = 12
	// MaxOpenEpochs is how many of this process's stretches behind the clock keep their windows for its return.
	MaxOpenEpochs = 2

	LongAgo = math.MinInt64 / 4

	BootUnnamed = 0 // an earlier version did not note it
	BootUnknown = 1 // nothing is proven
)

// Touches reports whether the node may have acted in one of the parts first to last in this stretch. Asks are answered for parts
// within the skew bound.
func (s *Epoch) Touches(g rule.Grid, first, last, skewMillis int64) bool {
	return g.Begin(first) <= s.To && g.End(last)+skewMillis >= s.From && g.End(first)-g.Begin(first)+int64(rule.Bit(first < last)) > s.MinWindow
}

// History is what the ledger knows of its own clock, immutable. It is on the disk before anything is decided by it.
type History struct {
	HighWater    int64   // no clock reading beyond it may be acted on
	Epochs       []Epoch // the present one first, once there is one
	EpochNumber  uint64  // counts stretches, 0 for none yet
	Millis, Mono int64   // the clocks when this was made
}

// Allows reports whether a clock reading may be acted on.
func (h *History) Allows(ms int64) bool {
	return h.EpochNumber != 0 && ms >= h.Epochs[0].From && ms <= h.HighWater
}

// BehindHorizon reports whether the horizon has advanced since h was made. The node may act in the new windows only after h is
// renewed.
func (h *History) BehindHorizon(horizon int64) bool {
	return h.EpochNumber != 0 && h.Epochs[0].To < min(h.HighWater, horizon)
}

// LatestWindow is at or above the beginning of every window that this node ever acted in, 0 for none.
func (h *History) LatestWindow() (to int64) {
	for i := range h.Epochs {
		to = max(to, h.Epochs[i].To)
	}
	return to
}

// MaxMillis is at or above everything that h names.
func (h *History) MaxMillis() int64 {
	most := h.HighWater
	for i := range h.Epochs {
		most = max(most, h.Epochs[i].To, h.Epochs[i].Ended)
	}
	return most
}

// Unproven returns the time up to which windows are lost if there are no records of this boot. If all stretches name their
// boot, they give a better answer.
func Unproven(past []Epoch, boot uint64) (mark int64) {
	for i := range past {
		if s := &past[i]; s.Boot == BootUnnamed || s.Boot == boot {
			mark = max(mark, s.To)
		}
	}
	return mark
}

// Absorb takes over an earlier stretch of this process that the present one goes on from, or has passed. It reports whether
// that loses nothing: together they touch no window that neither does.
func (s *Epoch) Absorb(e *Epoch, ms, skewMillis int64) bool {
	if e.EarlierProcess || max(e.Ended, e.Last) > ms || e.From < s.From && e.To < s.From-skewMillis {
		return false
	}
	s.From, s.To, s.MinWindow = min(s.From, e.From), max(s.To, e.To), min(s.MinWindow, e.MinWindow)
	return true
}

// MergeExcess takes neighbours together until there are no more than MaxEpochs, best those on one side of the clock, of the same boot and
// with the least time between them. In that time nothing was done, so it costs shares there, and never more.
func MergeExcess(list []Epoch, ms int64) []Epoch {
	if len(list) <= MaxEpochs {
		return list
	}
	past := list[1:]
	slices.SortStableFunc(past, func(a, b Epoch) int { return cmp.Compare(a.From, b.From) })
	for len(past) >= MaxEpochs {
		best, worst, least := 0, byte(math.MaxUint8), int64(0)
		for i := range len(past) - 1 {
			a, b := &past[i], &past[i+1]
			class, gap := 2*rule.Bit(a.From <= ms && b.From > ms)+rule.Bit(a.Boot != b.Boot), b.From-a.To
			if class < worst || class == worst && gap < least {
				best, worst, least = i, class, gap
			}
		}
		a, b := &past[best], past[best+1]
		a.To, a.MinWindow, a.EarlierProcess = max(a.To, b.To), min(a.MinWindow, b.MinWindow), a.EarlierProcess || b.EarlierProcess
		a.Ended, a.Last = max(a.Ended, b.Ended), max(a.Last, b.Last)
		if a.Boot != b.Boot {
			a.Boot, a.EarlierProcess = BootUnknown, true
		}
		past = slices.Delete(past, best+1, best+2)
	}
	return list[:1+len(past)]
}
