package clock

import (
	"cmp"
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

// Epoch is a period in which this node's wall clock did not jump. All its times are in Unix milliseconds.
//
// Clocks do jump. A machine may boot with its clock set for another time zone, and jump back by hours once it has synchronized.
// Each jump begins a new epoch. Each epoch records separately in which windows the node may have acted, and which windows'
// counters may have been dropped. So a wrong clock costs nothing in the windows that this node's clock never reached.
//
// A node with strict isolation decides nothing beyond the horizon, so its epochs cover no window that begins there. An epoch is
// written to the [HighWaterFile] before it is used.
//
// Two simpler designs do not work. The horizon cannot replace the epochs, because a single node raises its own horizon.
// Distrusting the clock for some minutes after a jump would make a node that boots with a slow clock refuse requests for that
// long.
type Epoch struct {
	// From is a lower bound on the clock readings at which the node acted in this epoch.
	From int64
	// To is an upper bound on the start time of every window in which the node acted in this epoch.
	To int64
	// MinWindow is a number of milliseconds. Every window in which the node acted in this epoch is longer. It is 0 unless the
	// clock was beyond the horizon. In that case, the node acted only in windows long enough to reach from the horizon to the
	// clock.
	MinWindow int64
	// Ended is the time that decides whether this epoch's windows are old enough to be dropped. In the current epoch, it follows
	// the wall clock. In an earlier epoch, it advances with the monotonic clock, as if the wall clock had not jumped. This keeps
	// the windows to which the wall clock may jump back. While the wall clock is behind Ended, Ended does not advance.
	Ended int64
	// Last is an upper bound on the clock readings at which the node acted. It is set when a jump ends the epoch. It is not
	// stored on disk, because the spending of an earlier process is never audited.
	Last int64
	// Boot is a hash of the machine's boot ID during the epoch, or BootUnnamed or BootUnknown.
	Boot uint64
	// EarlierProcess is true if the epoch belongs to an earlier process of this node. Only the records file then proves what the
	// node spent, and only if the boot ID is still the same.
	EarlierProcess bool
}

const (
	// StepMillis is how far the wall clock may shift against the monotonic clock between two renewals of the history. A larger
	// shift is a jump, and begins a new epoch.
	StepMillis = int64(1000)
	// MaxEpochs is the most epochs that a history holds. MergeExcess merges any further epochs with their neighbours.
	MaxEpochs = 12
	// MaxOpenEpochs limits how many of this process's epochs keep their windows after the clock has jumped forward. The windows
	// are kept in case the clock jumps back.
	MaxOpenEpochs = 2

	// LongAgo is a time before every real clock reading. It is far enough from the smallest int64 that sums do not overflow.
	LongAgo = math.MinInt64 / 4

	// BootUnnamed is the Boot of an epoch from an earlier version, which did not store the boot ID.
	BootUnnamed = 0
	// BootUnknown is the Boot of an epoch that cannot be tied to one boot. No record proves what the node spent in such an epoch.
	BootUnknown = 1
)

// Touches reports whether, during this epoch, the node may have acted in any of the subwindows from first to last, inclusive. It
// allows a margin of skewMillis, because a node also answers asks for subwindows that lie within the skew bound of its clock.
func (s *Epoch) Touches(g rule.Grid, first, last, skewMillis int64) bool {
	return g.Begin(first) <= s.To && g.End(last)+skewMillis >= s.From &&
		g.End(first)-g.Begin(first)+int64(rule.Bit(first < last)) > s.MinWindow
}

// History records at which wall-clock times the node may have acted, and at which it may act now. A History is immutable. It is
// written to disk before any decision relies on it.
type History struct {
	// HighWater is the high-water mark in Unix milliseconds. The node must not act at a later clock reading.
	HighWater int64
	// Epochs lists the clock epochs. If EpochNumber is not 0, Epochs[0] is the current epoch.
	Epochs []Epoch
	// EpochNumber counts the epochs of this process. It is 0 until the first epoch begins.
	EpochNumber uint64
	// Millis is the wall clock when the history was created, in Unix milliseconds.
	Millis int64
	// Mono is the monotonic clock when the history was created, in nanoseconds.
	Mono int64
}

// Allows reports whether the node may act when its wall clock shows ms, in Unix milliseconds.
func (h *History) Allows(ms int64) bool {
	return h.EpochNumber != 0 && ms >= h.Epochs[0].From && ms <= h.HighWater
}

// BehindHorizon reports whether an earlier horizon cut the current epoch short, and the horizon has advanced since. The node may
// act in the new windows only after the history has been renewed.
func (h *History) BehindHorizon(horizon int64) bool {
	return h.EpochNumber != 0 && h.Epochs[0].To < min(h.HighWater, horizon)
}

// LatestWindow returns an upper bound, in Unix milliseconds, on the start time of every window in which this node has ever acted.
// It returns 0 if the history has no epoch.
func (h *History) LatestWindow() (to int64) {
	for i := range h.Epochs {
		to = max(to, h.Epochs[i].To)
	}
	return to
}

// MaxMillis returns the latest of the high-water mark and all epochs' To and Ended, in Unix milliseconds.
func (h *History) MaxMillis() int64 {
	latest := h.HighWater
	for i := range h.Epochs {
		latest = max(latest, h.Epochs[i].To, h.Epochs[i].Ended)
	}
	return latest
}

// Unproven returns the time, in Unix milliseconds, up to which windows are lost if the node has no valid records file for the
// given boot. It skips the epochs that are known to belong to other boots, because each of those tells more exactly which windows
// it lost.
func Unproven(past []Epoch, boot uint64) (lostThrough int64) {
	for i := range past {
		if epoch := &past[i]; epoch.Boot == BootUnnamed || epoch.Boot == boot {
			lostThrough = max(lostThrough, epoch.To)
		}
	}
	return lostThrough
}

// Absorb merges an earlier epoch into the current epoch s, and reports whether it did. ms is the wall clock in Unix milliseconds.
// The earlier epoch must belong to this process, and s must continue it or have passed it. Such a merge loses nothing: the merged
// epoch touches only windows that one of the two epochs touched.
func (s *Epoch) Absorb(earlier *Epoch, ms, skewMillis int64) bool {
	if earlier.EarlierProcess || max(earlier.Ended, earlier.Last) > ms || earlier.From < s.From && earlier.To < s.From-skewMillis {
		return false
	}
	s.From, s.To, s.MinWindow = min(s.From, earlier.From), max(s.To, earlier.To), min(s.MinWindow, earlier.MinWindow)
	return true
}

// MergeExcess merges neighbouring epochs until at most MaxEpochs remain. It leaves list[0], the current epoch, alone. ms is the
// wall clock in Unix milliseconds.
//
// It prefers pairs on the same side of ms, then pairs from the same boot, then the pair with the smallest gap. The merged epoch
// also covers the gap, in which the node did nothing. So a merge can cost the node its shares in the gap, but never admits too
// much.
func MergeExcess(list []Epoch, ms int64) []Epoch {
	if len(list) <= MaxEpochs {
		return list
	}
	past := list[1:]
	slices.SortStableFunc(past, func(a, b Epoch) int { return cmp.Compare(a.From, b.From) })
	for len(past) >= MaxEpochs {
		best, bestClass, bestGap := 0, byte(math.MaxUint8), int64(0)
		for i := range len(past) - 1 {
			a, b := &past[i], &past[i+1]
			class, gap := 2*rule.Bit(a.From <= ms && b.From > ms)+rule.Bit(a.Boot != b.Boot), b.From-a.To
			if class < bestClass || class == bestClass && gap < bestGap {
				best, bestClass, bestGap = i, class, gap
			}
		}
		a, b := &past[best], past[best+1]
		a.To, a.MinWindow = max(a.To, b.To), min(a.MinWindow, b.MinWindow)
		a.EarlierProcess = a.EarlierProcess || b.EarlierProcess
		a.Ended, a.Last = max(a.Ended, b.Ended), max(a.Last, b.Last)
		if a.Boot != b.Boot {
			a.Boot, a.EarlierProcess = BootUnknown, true
		}
		past = slices.Delete(past, best+1, best+2)
	}
	return list[:1+len(past)]
}
