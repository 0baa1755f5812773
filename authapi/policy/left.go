package policy

import (
	"cmp"

	"sluice/limiter"
)

// Charge returns a charge of one unit for the bucket.
func (b *SubjectBucket) Charge() limiter.Charge {
	return limiter.Charge{
		Bucket: b.Bucket, Quota: b.Quota, Rule: b.Rule, Cost: 1,
		Tenant: b.Tenant, Terms: b.Terms, ResumeIfLost: OfSignIn(b.Policy),
	}
}

// NextCost returns the cost with which explanations predict whether the next request passes.
func (b *SubjectBucket) NextCost() int64 { return cmp.Or(b.Cost, b.RefusedCost, b.Hold, 1) }

// Left returns what the limit headers would show of the bucket, without spending. now and reset are Unix seconds.
func (b *SubjectBucket) Left(limits Limits, now int64) (remaining, reset int64) {
	verdict := limits.Peek(b.Charge())
	remaining, reset, _ = (&Limit{Rule: b.Rule}).Shown(&verdict, now)
	return remaining, reset
}

// common reports whether a configured policy counts all organizations together, because it counts only by route and by
// values that the caller chooses.
func (p *Limit) common() bool {
	for _, d := range p.by {
		if d != ByRoute && !d.Chosen() {
			return false
		}
	}
	return true
}

// Exact is what is left of a quota, after all nodes were asked.
type Exact struct {
	Remaining int64
	InDoubt   int64 // not part of Remaining
}
