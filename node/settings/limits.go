package settings

import (
	"sync/atomic"
	"time"

	"sluice/authapi"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Limits implements authapi.Limits. The limiter opens only once the cluster's secrets are known. Until then, every request is
// undecided.
type Limits struct {
	limiter atomic.Pointer[limiter.Limiter]
	now     func() time.Time
	fsm     *raftfsm.FSM // set by New
	seen    seenRules
}

// NewLimits returns limits without a limiter. now is the node's uncorrected clock.
func NewLimits(now func() time.Time) *Limits { return &Limits{now: now} }

// Set installs the limiter.
func (l *Limits) Set(lim *limiter.Limiter) { l.limiter.Store(lim) }

// Limiter returns the limiter, or nil before it is open.
func (l *Limits) Limiter() *limiter.Limiter { return l.limiter.Load() }

// Bucket implements authapi.Limits. Without a limiter it returns the zero id, for which Take and Peek are always undecided.
func (l *Limits) Bucket(policy string, rule limiter.Rule, subject []byte) limiter.BucketID {
	if lim := l.limiter.Load(); lim != nil {
		return lim.Bucket(policy, rule, subject)
	}
	return limiter.BucketID{}
}

// Take implements authapi.Limits.
func (l *Limits) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	lim, ok := l.decidable(charges)
	if ok {
		outcome := lim.Take(charges, verdicts)
		l.seen.note(charges, verdicts)
		return outcome
	}
	return l.undecidedAll(charges, verdicts)
}

// decidable returns the limiter, and reports whether it was already open when the charges' bucket ids were computed.
func (l *Limits) decidable(charges []limiter.Charge) (lim *limiter.Limiter, ok bool) {
	lim = l.limiter.Load()
	ok = lim != nil
	for i := range charges {
		ok = ok && charges[i].Bucket != limiter.BucketID{}
	}
	return lim, ok
}

func (l *Limits) undecidedAll(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	for i := range charges {
		verdicts[i] = l.undecided(charges[i])
	}
	return limiter.Undecided
}

// TryTake implements authapi.Limits.
func (l *Limits) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (limiter.Outcome, bool) {
	lim, ok := l.decidable(charges)
	if ok {
		outcome, wouldWait := lim.TryTake(charges, verdicts)
		l.seen.note(charges, verdicts)
		return outcome, wouldWait
	}
	return l.undecidedAll(charges, verdicts), false
}

// Peek implements authapi.Limits.
func (l *Limits) Peek(charge limiter.Charge) limiter.Verdict {
	lim := l.limiter.Load()
	if lim == nil || charge.Bucket == (limiter.BucketID{}) {
		return l.undecided(charge)
	}
	return lim.Peek(charge)
}

// Spend charges a cost that has been incurred; see [limiter.Limiter.Spend].
func (l *Limits) Spend(charge limiter.Charge) limiter.Verdict {
	if lim, ok := l.decidable([]limiter.Charge{charge}); ok {
		return lim.Spend(charge)
	}
	return l.undecided(charge)
}

// Prepare makes room for Spend; see [limiter.Limiter.Prepare].
func (l *Limits) Prepare(charge limiter.Charge) limiter.Verdict {
	if lim, ok := l.decidable([]limiter.Charge{charge}); ok {
		return lim.Prepare(charge)
	}
	return l.undecided(charge)
}

// Settle corrects an advance; see [limiter.Limiter.Settle].
func (l *Limits) Settle(paid *limiter.Charge, cost int64) {
	if lim := l.limiter.Load(); lim != nil {
		lim.Settle(paid, cost)
	}
}

// Debts calls [limiter.Limiter.Debts].
func (l *Limits) Debts() []limiter.Charge {
	if lim := l.limiter.Load(); lim != nil {
		return lim.Debts()
	}
	return nil
}

var (
	_ authapi.Spender = (*Limits)(nil)
	_ policy.Settler  = (*Limits)(nil)
)

// QuotaRules implements policy.QuotaFinder. If the state cannot be read, it returns what it has found until then.
func (l *Limits) QuotaRules(like limiter.QuotaID) (rules []limiter.Rule) {
	const most = 32 // the callers of the check API choose their windows
	_ = l.fsm.View().EachQuota(quota.SubjectKey(like), nil, func(key, value []byte) (bool, error) {
		r, err := quota.Decode[quota.Record](value)
		if err == nil {
			rules = append(rules, quota.ID(key[1:]).Rule(r.Limit))
		}
		return len(rules) < most, err
	})
	return rules
}

var _ policy.QuotaFinder = (*Limits)(nil)

// Refund implements authapi.Limits.
func (l *Limits) Refund(charges []limiter.Charge) {
	if lim := l.limiter.Load(); lim != nil {
		lim.Refund(charges)
	}
}

// undecided is the verdict of a node that does not know the cluster's state yet: headers have to be there all the same.
func (l *Limits) undecided(c limiter.Charge) limiter.Verdict {
	v := limiter.Verdict{Outcome: limiter.Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	if c.Rule.Window > 0 {
		v.ResetAt = c.Rule.End(l.now().Unix())
	}
	return v
}

// Peek calls [Limits.Peek].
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
	s.Quotas = lv.fsm.Level() >= state.LevelOf(state.TypeSyncQuotas)
	lv.Adopt()
	return s
}

// LimiterState maps the replicated state of shares. resets must have been read after l.
func LimiterState(l state.LimiterState, resets []state.Reset) limiter.State {
	out := limiter.State{HorizonMillis: l.Horizon, Refill: l.Refill, Rosters: make([]limiter.Roster, len(l.Rosters))}
	for i, r := range l.Rosters {
		out.Rosters[i] = limiter.Roster{Index: r.Index, FromMillis: r.From, Nodes: r.Nodes}
	}
	for _, f := range l.Leaves {
		out.Leaves = append(out.Leaves, limiter.Leave{Index: f.Index, Leaver: f.Leaver, Heir: f.Heir, MarkMillis: f.Mark, List: [32]byte(f.List)})
	}
	for _, loss := range l.Losses {
		marks := make([]limiter.Mark, len(loss.Marks))
		for i, m := range loss.Marks {
			marks[i] = limiter.Mark(m)
		}
		out.Losses = append(out.Losses, limiter.Loss{
			Node: loss.Node, RecordedMillis: loss.Recorded, ShortMillis: loss.Short, MinuteMillis: loss.Minute,
			EmptyMillis: loss.Empty, Marks: marks,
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
