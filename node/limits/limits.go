// Package limits connects the public API to this node's limiter.
//
// Start with [Limits], through which every request reaches the limiter. The packages below this one tie the limiter to the cluster.
package limits

import (
	"sync/atomic"
	"time"

	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm"
)

// Limits implements policy.Limits. The limiter opens only once the cluster's secrets are known. Until then, every request is
// undecided.
type Limits struct {
	limiter atomic.Pointer[limiter.Limiter]
	now     func() time.Time
	fsm     *raftfsm.FSM // see SetFSM
	seen    seenRules
	// restoreIn is the number of seconds until lost shares are restored, or 0. See ExpectRestore.
	restoreIn atomic.Int64
}

// New returns limits without a limiter. now is the node's uncorrected clock.
func New(now func() time.Time) *Limits { return &Limits{now: now} }

// SetFSM installs the replicated state. Call it once, before the API serves.
func (l *Limits) SetFSM(fsm *raftfsm.FSM) { l.fsm = fsm }

// Now returns the time of the node's uncorrected clock.
func (l *Limits) Now() time.Time { return l.now() }

// Set installs the limiter.
func (l *Limits) Set(lim *limiter.Limiter) { l.limiter.Store(lim) }

// Limiter returns the limiter, or nil before it is open.
func (l *Limits) Limiter() *limiter.Limiter { return l.limiter.Load() }

// Bucket implements policy.Limits. Without a limiter it returns the zero id, for which Take and Peek are always undecided.
func (l *Limits) Bucket(policy string, rule limiter.Rule, subject []byte) limiter.BucketID {
	if lim := l.limiter.Load(); lim != nil {
		return lim.Bucket(policy, rule, subject)
	}
	return limiter.BucketID{}
}

// Take implements policy.Limits.
func (l *Limits) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	lim, ok := l.decidable(charges)
	if ok {
		outcome := lim.Take(charges, verdicts)
		l.decided(charges, verdicts)
		return outcome
	}
	return l.undecidedAll(charges, verdicts)
}

// decided runs after each decision of the limiter.
func (l *Limits) decided(charges []limiter.Charge, verdicts []limiter.Verdict) {
	l.seen.note(charges, verdicts)
	for i := range charges {
		l.shortenWait(&charges[i], &verdicts[i])
	}
}

// ExpectRestore sets the number of seconds until lost shares are restored. 0 means that no restore is planned.
func (l *Limits) ExpectRestore(seconds int64) { l.restoreIn.Store(seconds) }

// shortenWait makes a client retry after the restore if it needs a lost share. The limiter would make it wait for the window's end.
func (l *Limits) shortenWait(c *limiter.Charge, v *limiter.Verdict) {
	if v.Reason != limiter.ReasonLost || !c.Quota.IsZero() {
		return
	}
	if wait := l.restoreIn.Load(); wait > 0 && wait < v.RetryAfter {
		sooner := v.RetryAfter - wait
		v.RetryAfter = wait
		v.ResetAt -= sooner
		v.ResetAtMillis -= 1000 * sooner
	}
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

// TryTake implements policy.Limits.
func (l *Limits) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (limiter.Outcome, bool) {
	lim, ok := l.decidable(charges)
	if ok {
		outcome, wouldWait := lim.TryTake(charges, verdicts)
		l.decided(charges, verdicts)
		return outcome, wouldWait
	}
	return l.undecidedAll(charges, verdicts), false
}

// Peek implements policy.Limits.
func (l *Limits) Peek(charge limiter.Charge) limiter.Verdict {
	lim := l.limiter.Load()
	if lim == nil || charge.Bucket == (limiter.BucketID{}) {
		return l.undecided(charge)
	}
	v := lim.Peek(charge)
	l.shortenWait(&charge, &v)
	return v
}

// Spend charges a cost that has been incurred; see [limiter.Limiter.Spend].
func (l *Limits) Spend(charge limiter.Charge) limiter.Verdict {
	if lim, ok := l.decidable([]limiter.Charge{charge}); ok {
		return lim.Spend(charge)
	}
	return l.undecided(charge)
}

// Prepare reserves space for Spend; see [limiter.Limiter.Prepare].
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

// QuotaRules implements policy.Limits. If the state cannot be read, it returns what it has found so far.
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

// Refund implements policy.Limits.
func (l *Limits) Refund(charges []limiter.Charge) {
	if lim := l.limiter.Load(); lim != nil {
		lim.Refund(charges)
	}
}

// undecided is the verdict of a node that does not know the cluster's state yet. The response still needs its headers.
func (l *Limits) undecided(c limiter.Charge) limiter.Verdict {
	v := limiter.Verdict{Outcome: limiter.Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	if c.Rule.Window > 0 {
		v.ResetAt = c.Rule.End(l.now().Unix())
	}
	return v
}
