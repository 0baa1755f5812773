package roster

import (
	"slices"

	"sluice/limiter/internal/rule"
)

// applyLosses fills in the parts of v that depend on the reported losses. The leaves must have been applied.
func (v *View) applyLosses(peers *PeerTable, self string) {
	v.OwnLoss = v.State.LossOf(self)
	for k := range v.InheritedLeaves {
		leave := &v.InheritedLeaves[k]
		id := peers.At(leave.Leaver).ID
		leave.Loss = v.State.LossOf(id)
		// The marks of an heir that has left are gone. Then any restore since the leave counts, as the leaver's own mark shows.
		witness := v.OwnLoss
		if leave.Next >= 0 {
			witness = leave.Loss
		}
		leave.LoansEnded = witness != nil && slices.ContainsFunc(v.State.Leaves, func(l rule.Leave) bool {
			restoredSince := func(m rule.Mark) bool { return m.Restored && m.Index > l.Index }
			return l.Leaver == id && slices.ContainsFunc(witness.Marks, restoredSince)
		})
		// If the leaver's clock was once ahead, it may have reported that mark itself. The mark's index is then before the leave.
		if leave.Next >= 0 && leave.Loss.Waives(leave.Mark(), 0) {
			leave.LoansEnded = true
		}
		v.InheritedUntil = max(v.InheritedUntil, leave.LatestWindow+1)
	}
	// An inherited share matters in all windows that begin under a roster that lists the leaver.
	for i := range v.Rosters {
		for _, slot := range v.Rosters[i].InheritedSlots {
			if slot.Slot >= 0 && i+1 == len(v.Rosters) {
				v.InheritedUntil = rule.Forever
			} else if slot.Slot >= 0 {
				v.InheritedUntil = max(v.InheritedUntil, v.Rosters[i+1].From)
			}
		}
	}
	for i := range v.State.Losses {
		loss := &v.State.Losses[i]
		v.recordedLost = max(v.recordedLost, loss.RecordedMillis, loss.MinuteMillis)
		v.shortLost = max(v.shortLost, loss.ShortMillis)
		for _, m := range loss.Marks {
			if m.Restored {
				v.RestoredMarks++
				v.InheritedTo = max(v.InheritedTo, m.Millis+1) // the excess that an operator has allowed is not audited
			}
		}
		for _, j := range loss.Jumps {
			if j.Restored {
				v.RestoredMarks++
				v.InheritedTo = max(v.InheritedTo, j.ToMillis+1)
			} else {
				v.recordedLost = max(v.recordedLost, j.ToMillis)
				v.shortLost = max(v.shortLost, j.ToMillis)
			}
		}
	}
	for _, leave := range v.State.Leaves {
		if leave.List == ([32]byte{}) {
			v.UnlistedUntil = max(v.UnlistedUntil, leave.MarkMillis)
		}
	}
}

// Mark returns the mark that stands for the leaver in its rule.Loss. It is a different one if this node lacks the list. So a restore
// does not waive a list that goes missing later.
func (l *InheritedLeave) Mark() int64 { return l.LatestWindow + int64(rule.Bit(l.List == nil)) }

// MayLack reports whether any share may be lost in the window of g that ends with subwindow n. It is a quick check.
func (v *View) MayLack(g rule.Grid, n int64) bool {
	through := v.recordedLost
	if g.Length() < rule.RecordedMillis {
		through = v.shortLost
	}
	return through != 0 && g.Aligned(g.First(n)) <= through
}

// Lost returns the units of a limit that the node at position pos of r holds, but cannot use in subwindow n of the bucket with
// the given ID. The result wait is the number of subwindows until it can use them.
func (v *View) Lost(r *Version, pos int, id *rule.BucketID, g rule.Grid, n, limit int64) (units, wait int64) {
	if !v.MayLack(g, n) {
		return 0, 0
	}
	slots := []int{pos}
	if r.Holds != nil {
		slots = r.Holds[pos]
	}
	for _, slot := range slots {
		last := max(v.State.LastLost(r.IDs[slot], g, v.Generation(id)), v.State.LastDropped(r.IDs[slot], g, g.First(n), n))
		if last >= g.First(n) {
			units += r.Share(rule.LowHash(id), slot, limit)
			wait = max(wait, last+1-g.First(n))
		}
	}
	return units, wait
}

// Restored reports whether an operator has given back all that the node at position pos of r has lost.
func (v *View) Restored(r *Version, pos int) bool {
	if pos >= r.Size {
		return false
	}
	loss := v.State.LossOf(r.IDs[pos])
	return loss != nil && loss.ShortMillis == 0 && loss.MinuteMillis == 0 && loss.RecordedMillis == 0
}

// Reach returns why this node got no loan at the monotonic time mono, although the cluster has units left. The units belong to the
// rosters in force between the times from and to, in Unix milliseconds. The result is rule.ReasonWait if all their nodes answer.
//
// It is rule.ReasonUnreachable if the fault seems to be this node's, so that another node may do better. That is the case if this
// node hears no holder, although one is in the newest roster, and if it also holds no share itself or hears no other node at all.
// Otherwise the result is rule.ReasonSilent. v must have a roster.
func (v *View) Reach(peers *PeerTable, span rule.Span, alg rule.Algorithm, from, to, mono int64) rule.Reason {
	var anySilent, silentInNewest, anyHeard, holds bool
	newest := &v.Rosters[len(v.Rosters)-1]
	for i := max(v.IndexAt(from), 0); i <= v.IndexAt(to); i++ {
		r := &v.Rosters[i]
		for pos, peer := range r.Peers {
			switch {
			case r.Left(pos):
			case pos == r.Self:
				holds = true
			case peers.At(peer).Silent(mono) || peers.At(peer).Stopped(span, alg):
				anySilent = true
				silentInNewest = silentInNewest || newest.Position(peer) >= 0
			default:
				anyHeard = true
			}
		}
	}
	if !anySilent {
		return rule.ReasonWait
	}
	if anyHeard || !silentInNewest {
		return rule.ReasonSilent
	}
	hearsOthers := false
	for pos, peer := range newest.Peers {
		if pos != newest.Self && !newest.Left(pos) && !peers.At(peer).Silent(mono) {
			hearsOthers = true
			break
		}
	}
	if !hearsOthers || !holds {
		return rule.ReasonUnreachable
	}
	return rule.ReasonSilent
}

// HeldShare reports whether a roster gave the node a share at any time from "from" to "to", in Unix milliseconds.
func (v *View) HeldShare(node string, from, to int64) bool {
	for i := max(v.IndexAt(from), 0); i <= v.IndexAt(to); i++ {
		replaced := i+1 < len(v.Rosters) && v.Rosters[i+1].From == v.Rosters[i].From // before it took effect
		if !replaced && slices.Contains(v.Rosters[i].IDs, node) {
			return true
		}
	}
	return false
}

// EndedSince reports whether a process that has ended may have acted at the time ms or later, in Unix milliseconds.
func (v *View) EndedSince(ms int64) bool {
	return slices.ContainsFunc(v.State.Losses, func(l rule.Loss) bool {
		return slices.ContainsFunc(l.Marks, func(m rule.Mark) bool { return m.Millis >= ms })
	})
}
