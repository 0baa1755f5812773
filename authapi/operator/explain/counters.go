package explain

import (
	"context"
	"slices"
	"sync"

	"sluice/authapi/billing/prepaid"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// counters is what the members have reported for one answer. All of its predictions share it, so they cannot contradict its limits.
type counters struct {
	limits     map[pricedBucket]*Limit // an element is zero if no node has told
	windowless map[quota.ID]*windowless
}

// pricedBucket identifies a Limit, whose verdict depends on the request's cost.
type pricedBucket struct {
	bucket limiter.BucketID
	rule   limiter.Rule
	cost   int64
}

func priced(b *policy.SubjectBucket) pricedBucket {
	return pricedBucket{b.Bucket, b.Rule, b.NextCost()}
}

// windowless is a balance or slots. It is empty if no node has told.
type windowless struct {
	balance *prepaid.Balance
	slots   *Slots
}

// askCounters asks all members about each bucket once. The calls overlap, because a node that does not respond delays each.
func (s *Service) askCounters(ctx context.Context, buckets []policy.SubjectBucket) *counters {
	have := &counters{limits: map[pricedBucket]*Limit{}, windowless: map[quota.ID]*windowless{}}
	var withRule []policy.SubjectBucket
	var calls [][]policy.SubjectBucket
	for _, b := range buckets {
		switch key := priced(&b); {
		case quota.Windowless(b.Quota):
			have.windowless[b.Quota] = new(windowless)
		case have.limits[key] != nil:
		case b.Rule.Window == 0: // Limits may leave it out, which would shift the other results of its call
			have.limits[key], calls = new(Limit), append(calls, []policy.SubjectBucket{b})
		default:
			have.limits[key], withRule = new(Limit), append(withRule, b)
		}
	}
	var wg sync.WaitGroup
	for _, asked := range slices.AppendSeq(calls, slices.Chunk(withRule, MaxBuckets)) {
		wg.Go(func() {
			for i, l := range s.Nodes.Limits(ctx, asked) {
				*have.limits[priced(&asked[i])] = l
			}
		})
	}
	for id, found := range have.windowless {
		if quota.IsSlots(id) {
			wg.Go(func() { found.slots = s.askSlots(ctx, id) })
		} else {
			wg.Go(func() { found.balance = s.askBalance(ctx, id) })
		}
	}
	wg.Wait()
	return have
}

// limitOf returns a bucket's limit, and reports whether any node has told of it.
func (c *counters) limitOf(b *policy.SubjectBucket) (Limit, bool) {
	l := *c.limits[priced(b)]
	l.Source, l.Shared, l.Applies = b.Source, b.Shared, b.Cost > 0
	return l, l.Policy != ""
}
