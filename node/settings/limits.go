package settings

import (
	"sync/atomic"
	"time"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Limits is authapi's Limits. Before the cluster's secrets are known there is no limiter, and nothing can be decided.
type Limits struct {
	limiter atomic.Pointer[limiter.Limiter]
	now     func() time.Time
}

// NewLimits returns limits without a limiter. now is the node's uncorrected clock.
func NewLimits(now func() time.Time) *Limits { return &Limits{now: now} }

// Set lets a limiter decide from now on.
func (l *Limits) Set(lim *limiter.Limiter) { l.limiter.Store(lim) }

// Limiter returns the limiter, or nil before it is open.
func (l *Limits) Limiter() *limiter.Limiter { return l.limiter.Load() }

// Bucket implements authapi.Limits. Without a limiter it is the zero id, which Take and Peek do not decide about later
// either.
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
		return lim.Take(charges, verdicts)
	}
	return l.undecidedAll(charges, verdicts)
}

// decidable is the limiter, ok where it is there and was when the charges' buckets were named.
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
		return lim.TryTake(charges, verdicts)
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
		now := l.now().Unix()
		v.ResetAt = now - now%c.Rule.Window + c.Rule.Window
	}
	return v
}

// TellLimiter hands on what the replicated state says about shares and resets, if the limiter is there.
func (lv *Live) TellLimiter() {
	if l := lv.limits.Limiter(); l != nil {
		l.SetState(lv.LimiterNow())
	}
}

// LimiterNow is what the replicated state says about shares and resets. All settings from before its horizon in the log are in force
// here when it returns: so no window that begins after that horizon is opened by an older limit.
func (lv *Live) LimiterNow() limiter.State {
	s := limiterState(lv.fsm.Limiter(), lv.fsm.Resets())
	lv.TakeUp()
	return s
}

// limiterState maps the replicated state of shares. resets must have been read after l.
func limiterState(l state.LimiterState, resets []state.Reset) limiter.State {
	out := limiter.State{HorizonMillis: l.Horizon, Rosters: make([]limiter.Roster, len(l.Rosters))}
	for i, r := range l.Rosters {
		out.Rosters[i] = limiter.Roster{Index: r.Index, FromMillis: r.From, Nodes: r.Nodes}
	}
	for _, f := range l.Leaves {
		out.Leaves = append(out.Leaves, limiter.Leave{Index: f.Index, Leaver: f.Leaver, Heir: f.Heir, MarkMillis: f.Mark, List: [32]byte(f.List)})
	}
	if len(resets) > 0 {
		out.Resets = make([]limiter.Reset, len(resets))
		for i, r := range resets {
			out.Resets[i] = limiter.Reset{Bucket: limiter.BucketID(r.Bucket), Generation: r.Generation, UntilMillis: r.Until, EarlierMillis: r.Earlier}
		}
	}
	return out
}
