package settings

import (
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Peek calls [sluice/node/limits.Limits.Peek].
func (lv *Live) Peek(charge limiter.Charge) limiter.Verdict { return lv.limits.Peek(charge) }

// TellLimiter passes the replicated shares and resets to the limiter, if it is open.
//
// Concurrent calls take turns, so that the states arrive in the order of the log. The limiter cannot tell which of two states is
// older if they differ only in losses, stand-ins or the level.
func (lv *Live) TellLimiter() {
	lv.tellMu.Lock()
	defer lv.tellMu.Unlock()
	if l := lv.limits.Limiter(); l != nil {
		l.SetState(lv.LimiterNow())
	}
}

// LimiterNow returns the replicated shares and resets. It also takes up all settings that precede the returned horizon in the
// log, so that the limiter never learns of a horizon before the API has those settings.
func (lv *Live) LimiterNow() limiter.State {
	s := LimiterState(lv.fsm.Limiter(), lv.fsm.Resets())
	s.Strict = lv.fsm.Level() >= state.Level16
	lv.Adopt()
	return s
}

// LimiterState maps the replicated state of shares. resets must have been read after l.
func LimiterState(l state.LimiterState, resets []state.Reset) limiter.State {
	out := limiter.State{HorizonMillis: l.Horizon, Refill: l.Refill, Rosters: make([]limiter.Roster, len(l.Rosters))}
	for i, r := range l.Rosters {
		out.Rosters[i] = limiter.Roster{Index: r.Index, FromMillis: r.From, Nodes: r.Nodes, Whole: r.Whole}
	}
	for _, f := range l.Leaves {
		out.Leaves = append(out.Leaves, limiter.Leave{Index: f.Index, Leaver: f.Leaver, Heir: f.Heir, MarkMillis: f.Mark, List: [32]byte(f.List)})
	}
	for _, loss := range l.Losses {
		marks := make([]limiter.Mark, len(loss.Marks))
		for i, m := range loss.Marks {
			marks[i] = limiter.Mark(m)
		}
		var jumps []limiter.Jump
		for _, j := range loss.Jumps {
			jumps = append(jumps, limiter.Jump(j))
		}
		out.Losses = append(out.Losses, limiter.Loss{
			Node: loss.Node, RecordedMillis: loss.Recorded, ShortMillis: loss.Short, MinuteMillis: loss.Minute,
			EmptyMillis: loss.Empty, Marks: marks, Jumps: jumps,
		})
	}
	for _, in := range l.StandIns {
		out.StandIns = append(out.StandIns, limiter.StandIn(in))
	}
	if len(resets) > 0 {
		out.Resets = make([]limiter.Reset, len(resets))
		for i, r := range resets {
			out.Resets[i] = limiter.Reset{Bucket: limiter.BucketID(r.Bucket), Generation: r.Generation, UntilMillis: r.Until, EarlierMillis: r.Earlier}
		}
	}
	return out
}
