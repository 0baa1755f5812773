package ledger

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/rule"
)

// Losses returns the losses that this node knows of, and that the replicated state does not show yet. They are its own, and those
// of the nodes whose shares it has inherited. The caller must commit them to the log. It must hold no shard's lock.
func (l *Ledger) Losses(t rule.Instant) (unreported []rule.Loss) {
	v := l.View.Load()
	report := func(loss rule.Loss) {
		logged := v.State.LossOf(loss.Node)
		hadJumps := logged != nil && len(logged.Jumps) > 0
		matters := len(loss.Marks) > 0 || len(loss.Jumps) > 0 || hadJumps
		if matters && !logged.Reports(&loss) {
			unreported = append(unreported, loss)
		}
	}
	own := rule.Loss{Node: l.Self, EmptyMillis: l.Tokens.Evidence.EmptySince(v, t), Jumps: l.Jumps(v, t.Millis)}
	epochs, absence := l.History.Load().Epochs, l.Absence.Load()
	for i := range epochs {
		epoch := &epochs[i]
		// A mark must not name the running process as well, or restoring would waive what that process loses later.
		namesRunning := !epochs[0].EarlierProcess && epoch.To == epochs[0].To
		if !epoch.EarlierProcess || namesRunning {
			continue
		}
		own.Marks = append(own.Marks, rule.Mark{Millis: l.Mark(epoch)})
		if !v.OwnLoss.Waives(l.Mark(epoch), 0) {
			through := l.UnprovenThrough(epoch)
			if through != 0 && through < epoch.To {
				through++ // The process ran on after records were lost, so the time must differ from every mark (see rule.Loss).
			}
			own.ShortMillis = max(own.ShortMillis, epoch.To) // windows under a minute are never recorded
			own.RecordedMillis = max(own.RecordedMillis, through)
		}
	}
	if absence != nil {
		if absence.Complete {
			own.ShortMillis = 0 // the stand-in's counters make up for those of the earlier processes
		}
		for i, field := range []*int64{&own.ShortMillis, &own.MinuteMillis, &own.RecordedMillis} {
			lost := [...]int64{absence.Lost[0], absence.Lost[1], absence.LongLost}[i]
			if lost == 0 {
				continue
			}
			own.Marks = append(own.Marks, rule.Mark{Millis: lost})
			if !v.OwnLoss.Waives(lost, 0) {
				*field = max(*field, lost)
			}
		}
	}
	slices.SortFunc(own.Marks, func(a, b rule.Mark) int { return cmp.Compare(a.Millis, b.Millis) })
	own.Marks = slices.Compact(own.Marks)
	mayComeBack := absence != nil && absence.Pending
	if !mayComeBack {
		report(own)
	}
	for k := range v.InheritedLeaves {
		leave := &v.InheritedLeaves[k]
		loss := rule.Loss{Node: l.Peers.At(leave.Leaver).ID, Marks: []rule.Mark{{Millis: leave.Mark()}}}
		switch {
		case leave.Loss.Waives(leave.Mark(), 0): // an operator has restored the share, so only the mark is left
		case leave.List == nil || leave.List.OfPledges(): // this node has none of the leaver's counters
			loss.ShortMillis = leave.LatestWindow
			loss.RecordedMillis = leave.LatestWindow
			loss.EmptyMillis = leave.LatestWindow
		default:
			loss.ShortMillis = leave.LatestWindow // a handoff lists no window under a minute
			loss.RecordedMillis = min(leave.List.LostThrough, leave.LatestWindow)
		}
		report(loss)
	}
	return unreported
}
