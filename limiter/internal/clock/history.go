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
// Unless limits.on_isolation is "available", a node decides nothing in windows that begin after the horizon, so its epochs do not
// cover such windows. An epoch is written to the [HighWaterFile] before it is used.
//
// Two simpler designs do not work. The horizon alone cannot stop a wrong clock, because a cluster of one node raises the horizon
// by that same clock. Nor can the node distrust its clock for some minutes after a jump. A node that boots with a slow clock
// would then refuse requests for those minutes.
type Epoch struct {
	// From is a lower bound on the clock readings at which the node acted in this epoch.
	From int64
	// To is an upper bound on the start time of every window in which the node acted in this epoch.
	To int64
	// MinWindow says that the node acted only in windows of at least this many milliseconds during the epoch. It is 0 unless the
	// clock was beyond the horizon. For example, if the clock is ten minutes beyond the horizon, the node acts only in windows
	// that began before the horizon and are still open. Such windows are at least ten minutes long.
	MinWindow int64
	// Ended is the clock that decides when the counters of this epoch's windows are old enough to be dropped. In the current
	// epoch, it follows the wall clock. After a jump has ended the epoch, it keeps running as if there had been no jump.
	//
	// For example, one minute after a jump from 12:00 to 15:00, this field shows 12:01. So the node still keeps the counters that
	// it would need at 12:01, in case the clock jumps back. The field stands still while it is ahead of the wall clock.
	Ended int64
	// Last is the high-water mark at the moment when a jump of the clock ended this epoch. Absorb keeps the epoch separate until
	// the clock has reached that time. The field is not stored on disk: it matters only to the auditor, which skips whatever was
	// spent before a restart.
	Last int64
	// Boot is a hash of the machine's boot ID (which changes with each reboot) during the epoch, or BootUnnamed or BootUnknown.
	Boot uint64
	// EarlierProcess is true if the epoch lies before the node's last restart. What the node spent in such an epoch is known only
	// from the records file, and only if the boot ID is still the same.
	EarlierProcess bool
}

const (
	// StepMillis is the most that the wall clock may shift against the monotonic clock between two renewals of the History. A
	// larger shift counts as a jump of the clock, and begins a new Epoch.
	StepMillis = int64(1000)
	// MaxEpochs is the most epochs (periods without a jump of the clock) that a History holds. MergeExcess enforces it.
	MaxEpochs = 12
	// MaxOpenEpochs limits the memory that forward jumps of the clock cost. After such a jump, the node keeps the counters of the
	// period (Epoch) that the clock left, in case it jumps back. It does so for at most this many periods.
	MaxOpenEpochs = 2

	// LongAgo is a time before every real clock reading. It is far enough from the smallest int64 that sums do not overflow.
	LongAgo = math.MinInt64 / 4

	// BootUnnamed is the Epoch.Boot of an epoch that was written by an earlier release, which did not store the boot ID.
	BootUnnamed = 0
	// BootUnknown is the Epoch.Boot of an epoch that cannot be tied to one boot of the machine. Records are valid for only one
	// boot, so no record proves what the node spent in such an epoch.
	BootUnknown = 1
)

// Touches reports whether the node may have acted during this epoch in any subwindow from first to last, inclusive. A subwindow
// also counts if it ended up to skewMillis before the epoch. The node may have lent units of such a subwindow to a peer with a
// slow clock.
func (s *Epoch) Touches(g rule.Grid, first, last, skewMillis int64) bool {
	// A later subwindow of a sliding window can be a millisecond longer than the first. The bit allows for that.
	return g.Begin(first) <= s.To && g.End(last)+skewMillis >= s.From &&
		g.End(first)-g.Begin(first)+int64(rule.Bit(first < last)) > s.MinWindow
}

// History records at which wall-clock times the node may have acted, and at which it may act now. A History is immutable. It is
// written to disk before any decision relies on it.
type History struct {
	// HighWater is the high-water mark in Unix milliseconds. The node must not act at a later clock reading.
	HighWater int64
	// Epochs holds the periods in which the wall clock did not jump. If EpochNumber is not 0, Epochs[0] is the current one.
	Epochs []Epoch
	// EpochNumber is 0 until this process may first act. It then becomes 1, and rises with each jump of the wall clock.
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

// BehindHorizon reports whether the horizon has advanced beyond the windows that h allows, so that h must be replaced by a new
// History. Until then, the node may not act in windows that begin between the old horizon and the given one.
func (h *History) BehindHorizon(horizon int64) bool {
	return h.EpochNumber != 0 && h.Epochs[0].To < min(h.HighWater, horizon)
}

// LatestWindow returns a time in Unix milliseconds: this node has never acted in a window that starts later. It returns 0 if the
// history is empty.
func (h *History) LatestWindow() (to int64) {
	for i := range h.Epochs {
		to = max(to, h.Epochs[i].To)
	}
	return to
}

// MaxMillis returns the latest time that occurs in the history as HighWater, Epoch.To or Epoch.Ended, in Unix milliseconds.
func (h *History) MaxMillis() int64 {
	latest := h.HighWater
	for i := range h.Epochs {
		latest = max(latest, h.Epochs[i].To, h.Epochs[i].Ended)
	}
	return latest
}

// Unproven returns the time up to which a restarted node must treat its counters as lost if its records file is missing or
// invalid. The time is in Unix milliseconds. The parameter past lists the periods (epochs) in which the node ran before, and boot
// identifies the machine's current boot.
//
// Periods from other boots do not affect the result, because records are never trusted across boots anyway. The node gives up its
// share in exactly the windows of those periods, rather than in all windows up to some time.
func Unproven(past []Epoch, boot uint64) (lostThrough int64) {
	for i := range past {
		if epoch := &past[i]; epoch.Boot == BootUnnamed || epoch.Boot == boot {
			lostThrough = max(lostThrough, epoch.To)
		}
	}
	return lostThrough
}

// Absorb tries to merge an earlier epoch (a period without a jump of the clock) into the current epoch s, and reports whether it
// did. The parameter ms is the wall clock in Unix milliseconds.
//
// It merges only if the earlier epoch belongs to this process, the clock has passed that epoch's end, and no gap lies between the
// two epochs. So the merged epoch covers no window that neither of them covered.
func (s *Epoch) Absorb(earlier *Epoch, ms, skewMillis int64) bool {
	ahead := max(earlier.Ended, earlier.Last) > ms
	gap := earlier.From < s.From && earlier.To < s.From-skewMillis
	if earlier.EarlierProcess || ahead || gap {
		return false
	}
	s.From = min(s.From, earlier.From)
	s.To = max(s.To, earlier.To)
	s.MinWindow = min(s.MinWindow, earlier.MinWindow)
	return true
}

// MergeExcess merges neighbouring epochs (periods without a jump of the clock) until at most MaxEpochs remain. It leaves list[0],
// the current epoch, alone. ms is the wall clock in Unix milliseconds.
//
// A merged epoch also covers the gap between its two parts, as if the node had spent there. So a merge can cost the node its
// shares in the gap, but never lets it admit too much.
//
// To choose a pair, MergeExcess first avoids a pair of which one epoch begins before the current time and the other after it.
// Next, it prefers two epochs from the same boot of the machine, and then the pair with the smallest gap.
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
			aroundNow := a.From <= ms && b.From > ms
			class := 2*rule.Bit(aroundNow) + rule.Bit(a.Boot != b.Boot) // a lower class is better
			gap := b.From - a.To
			closer := class == bestClass && gap < bestGap
			if class < bestClass || closer {
				best = i
				bestClass = class
				bestGap = gap
			}
		}
		a, b := &past[best], past[best+1]
		a.To = max(a.To, b.To)
		a.MinWindow = min(a.MinWindow, b.MinWindow)
		a.EarlierProcess = a.EarlierProcess || b.EarlierProcess
		a.Ended = max(a.Ended, b.Ended)
		a.Last = max(a.Last, b.Last)
		if a.Boot != b.Boot { // The records of one boot would be taken as proof for the other, and hide its spending.
			a.Boot = BootUnknown
			a.EarlierProcess = true
		}
		past = slices.Delete(past, best+1, best+2)
	}
	return list[:1+len(past)]
}
