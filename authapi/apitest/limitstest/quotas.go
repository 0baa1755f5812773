package limitstest

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter"
)

// Quotas is a real limiter whose quotas always have to wait for the log. Rates pass through. It is safe for concurrent use.
type Quotas struct {
	*Real
	// Refuse is a limiter.Reason. Unless it is 0, every quota refuses with it, although the quota may have units.
	Refuse atomic.Uint32

	mu      sync.Mutex
	missing int           // how many more calls the commit waits for
	commit  chan struct{} // closed when missing reaches 0
}

// Gather makes the next n calls that charge a quota wait for each other, as for one commit. If they do not all come within ten
// seconds, they are undecided.
func (q *Quotas) Gather(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.missing, q.commit = n, make(chan struct{})
}

// committed waits as Gather describes, and reports whether all calls have come.
func (q *Quotas) committed() bool {
	q.mu.Lock()
	commit := q.commit
	if q.missing--; q.missing == 0 {
		close(commit)
	}
	q.mu.Unlock()
	if commit == nil {
		return true
	}
	select {
	case <-commit:
		return true
	case <-time.After(10 * time.Second):
		return false
	}
}

func isQuota(c limiter.Charge) bool { return !c.Quota.IsZero() }

// TryTake implements policy.Limits.
func (q *Quotas) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (limiter.Outcome, bool) {
	if slices.ContainsFunc(charges, isQuota) {
		return limiter.Refused, true
	}
	return q.Real.TryTake(charges, verdicts)
}

// Take implements policy.Limits.
func (q *Quotas) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	if !slices.ContainsFunc(charges, isQuota) {
		return q.Real.Take(charges, verdicts)
	}
	outcome, reason := limiter.Refused, limiter.Reason(q.Refuse.Load())
	if !q.committed() {
		outcome, reason = limiter.Undecided, limiter.ReasonDraw
	}
	if reason == 0 {
		return q.Real.Take(charges, verdicts)
	}
	for i, c := range charges {
		if verdicts[i] = q.Peek(c); isQuota(c) {
			verdicts[i].Outcome, verdicts[i].Reason, verdicts[i].RetryAfter = outcome, reason, 1
		}
	}
	return outcome
}
