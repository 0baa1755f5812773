package shares

import (
	"slices"

	"sluice/raftfsm/state"
)

// MaxMarks is the most marks in a loss. A limiter remembers twelve processes.
const MaxMarks = 32

// MaxJumps is the most jumps in a loss.
const MaxJumps = 24

// maxExcesses bounds LimiterState.Excesses.
const maxExcesses = 16

// Report replaces the loss of one node, in the log entry with this index. A mark that was reported before keeps its index, and
// stays restored. A jump keeps its time in the same way.
func Report(l *state.LimiterState, loss state.Loss, index uint64) {
	var old state.Loss
	at := slices.IndexFunc(l.Losses, func(o state.Loss) bool { return o.Node == loss.Node })
	if at >= 0 {
		old = l.Losses[at]
	}
	loss.Index, loss.Marks = index, slices.Clone(loss.Marks)
	for i, m := range loss.Marks {
		loss.Marks[i] = state.LossMark{Millis: m.Millis, Index: index}
		if j := slices.IndexFunc(old.Marks, func(o state.LossMark) bool { return o.Millis == m.Millis }); j >= 0 {
			loss.Marks[i] = old.Marks[j]
		}
	}
	loss.Jumps = slices.Clone(loss.Jumps)
	for i, jump := range loss.Jumps {
		loss.Jumps[i].Restored = false
		same := func(o state.LossJump) bool {
			return o.FromMillis == jump.FromMillis && o.ToMillis == jump.ToMillis && o.UntilMillis == jump.UntilMillis
		}
		if j := slices.IndexFunc(old.Jumps, same); j >= 0 {
			loss.Jumps[i] = old.Jumps[j]
		}
	}
	if at >= 0 {
		l.Losses[at] = loss
	} else {
		l.Losses = append(l.Losses, loss)
	}
}

// Seen returns the highest Loss.Index, or 0.
func Seen(l *state.LimiterState) (index uint64) {
	for i := range l.Losses {
		index = max(index, l.Losses[i].Index)
	}
	return index
}

// Restore applies c, which has this index in the log. It reports false and changes nothing if a loss has changed after c.Seen.
func Restore(l *state.LimiterState, c state.RestoreShares, index uint64) bool {
	if Seen(l) > c.Seen {
		return false
	}
	for i := range l.Losses {
		loss := &l.Losses[i]
		loss.Recorded, loss.Short, loss.Minute, loss.Empty = 0, 0, 0, 0
		for j := range loss.Marks {
			loss.Marks[j].Restored = true
		}
		for j := range loss.Jumps {
			loss.Jumps[j].Restored = true
		}
		if c.Excess != nil {
			loss.Index = index // a second restore of the same losses would fill the token buckets again
		}
	}
	if c.Refill {
		l.Refill = index
	}
	if c.Excess != nil {
		addExcess(l, *c.Excess)
	}
	return true
}

// addExcess appends e, and drops the excesses that have ended. If the list is full, its two oldest elements become one, so that
// the sum stays a bound.
func addExcess(l *state.LimiterState, e state.Excess) {
	list := slices.DeleteFunc(slices.Clone(l.Excesses), func(o state.Excess) bool { return o.Until <= e.At })
	if len(list) >= maxExcesses {
		list[1].Until = max(list[0].Until, list[1].Until)
		list[1].Percent += list[0].Percent
		list[1].Bursts += list[0].Bursts
		list = list[1:]
	}
	l.Excesses = append(list, e)
}
