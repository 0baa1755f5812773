package policy

import (
	"slices"
	"sync"

	"sluice/limiter"
)

// A rate counts an advance as spent, and would make a client wait until the advance has left the window. But most of an advance
// returns when its request ends. This file lets a rate refuse like a quota then: for a second.

// runningAdvance is what a running request has taken from a rate.
type runningAdvance struct {
	units int64
	until int64 // in Unix seconds; from then on, the rate no longer counts the units
}

// runningAdvances has the advances that this node's running requests have taken from rates. It is safe for concurrent use.
type runningAdvances [64]advanceStripe

type advanceStripe struct {
	mu       sync.Mutex
	byBucket map[limiter.BucketID][]runningAdvance
}

// lock returns the bucket's stripe, which the caller must unlock.
func (r *runningAdvances) lock(bucket *limiter.BucketID) *advanceStripe {
	s := &r[int(bucket[len(bucket)-1])%len(r)]
	s.mu.Lock()
	return s
}

func (r *runningAdvances) add(bucket *limiter.BucketID, a runningAdvance) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	if s.byBucket == nil {
		s.byBucket = map[limiter.BucketID][]runningAdvance{}
	}
	s.byBucket[*bucket] = append(s.byBucket[*bucket], a)
}

// remove undoes one call of add with the same arguments.
func (r *runningAdvances) remove(bucket *limiter.BucketID, a runningAdvance) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	list := s.byBucket[*bucket]
	if len(list) == 1 {
		delete(s.byBucket, *bucket)
		return
	}
	i := slices.Index(list, a)
	s.byBucket[*bucket] = slices.Delete(list, i, i+1)
}

// sum returns the units that a rate still counts at a time in Unix seconds.
func (r *runningAdvances) sum(bucket *limiter.BucketID, now int64) (units int64) {
	s := r.lock(bucket)
	defer s.mu.Unlock()
	for _, a := range s.byBucket[*bucket] {
		if now < a.until {
			units += a.units
		}
	}
	return units
}

// RunningAdvances returns the units that this node's running requests and open holds have taken from a rate's bucket. now is in Unix
// seconds.
func RunningAdvances(set *Settings, bucket limiter.BucketID, now int64) int64 {
	return set.advances.sum(&bucket, now)
}

// noteAdvance remembers the i-th item's advance until the item is settled, if a rate has taken it.
func (d *Decision) noteAdvance(i int, it *item) {
	charge := &d.charges[i]
	if it.shadow || !charge.Quota.IsZero() {
		return
	}
	it.running = runningAdvance{units: charge.Cost, until: d.verdicts[i].ResetAt}
	d.admission.advances = d.live.advances
	d.live.advances.add(&charge.Bucket, it.running)
}

// awaitAdvances shortens the wait in v, which is a verdict of the i-th policy, if only running advances keep a request with this
// cost from passing.
func (d *Decision) awaitAdvances(i int, cost int64, v *limiter.Verdict) {
	p, charge := d.policies[i], &d.charges[i]
	usedUp := v.Outcome == limiter.Refused && v.Reason == limiter.ReasonUsedUp
	if !usedUp || !p.hasPrice() || !charge.Quota.IsZero() {
		return
	}
	running := d.live.advances.sum(&charge.Bucket, d.Now/1000)
	if running > 0 && v.Remaining+running >= cost {
		v.Reason = limiter.ReasonRunning
		v.RetryAfter = 1
	}
}
