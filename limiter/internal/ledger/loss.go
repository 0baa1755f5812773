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
		if len(loss.Marks) > 0 && !v.State.LossOf(loss.Node).Reports(&loss) {
			unreported = append(unreported, loss)
		}
	}
	own := rule.Loss{Node: l.Self, EmptyMillis: l.Tokens.Evidence.EmptySince(v, t)}
	epochs, absence := l.History.Load().Epochs, l.Absence.Load()
	for i := range epochs {
		epoch := &epochs[i]
		// A mark must not name the running process as well, or restoring would waive what that process loses later.
		if !epoch.EarlierProcess || !epochs[0].EarlierProcess && epoch.To == epochs[0].To {
			continue
		}
		own.Marks = append(own.Marks, rule.Mark{Millis: l.Mark(epoch)})
		if !v.OwnLoss.Waives(l.Mark(epoch), 0) {
			through := l.UnprovenThrough(epoch)
			if through != 0 && through < epoch.To {
				through++ // The process ran on after records were lost, so the time must differ from every mark (see rule.Loss).
			}
			own.ShortMillis, own.RecordedMillis = max(own.ShortMillis, epoch.To), max(own.RecordedMillis, through)
		}
	}
	if absence != nil {
		own.ShortMillis *= int64(rule.Bit(!absence.Complete))
		for i, field := range []*int64{&own.ShortMillis, &own.MinuteMillis} {
			if lost := absence.Lost[i]; lost != 0 {
				own.Marks = append(own.Marks, rule.Mark{Millis: lost})
				*field = max(*field, lost*int64(rule.Bit(!v.OwnLoss.Waives(lost, 0))))
			}
		}
	}
	slices.SortFunc(own.Marks, func(a, b rule.Mark) int { return cmp.Compare(a.Millis, b.Millis) })
	if own.Marks = slices.Compact(own.Marks); absence == nil || !absence.Pending { // the shares may still come back
		report(own)
	}
	for k := range v.InheritedLeaves {
		leave := &v.InheritedLeaves[k]
		loss := rule.Loss{Node: l.Peers.At(leave.Leaver).ID, Marks: []rule.Mark{{Millis: leave.Mark()}}}
		switch {
		case leave.Loss.Waives(leave.Mark(), 0):
		case leave.List == nil || leave.List.OfPledges():
			loss.ShortMillis, loss.RecordedMillis, loss.EmptyMillis = leave.LatestWindow, leave.LatestWindow, leave.LatestWindow
		default:
			loss.ShortMillis, loss.RecordedMillis = leave.LatestWindow, min(leave.List.LostThrough, leave.LatestWindow)
		}
		report(loss)
	}
	return unreported
}
