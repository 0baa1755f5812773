package policy

import (
	"cmp"
	"slices"

	"sluice/limiter"
)

// Charge returns a charge of one unit for the bucket.
func (b *SubjectBucket) Charge() limiter.Charge {
	return limiter.Charge{Bucket: b.Bucket, Quota: b.Quota, Rule: b.Rule, Tenant: b.Tenant, Terms: b.Terms, Cost: 1, ResumeIfLost: OfSignIn(b.Policy)}
}

// NextCost returns the cost with which explanations predict whether the next request passes.
func (b *SubjectBucket) NextCost() int64 { return cmp.Or(b.RefusedCost, b.Hold, 1) }

// Left returns what the limit headers would show of the bucket, without spending. now and reset are Unix seconds.
func (b *SubjectBucket) Left(limits Limits, now int64) (remaining, reset int64) {
	verdict := limits.Peek(b.Charge())
	remaining, reset, _ = (&Limit{Rule: b.Rule}).Shown(&verdict, now)
	return remaining, reset
}

// common reports whether a configured policy counts all organizations together.
func (p *Limit) common() bool {
	return !slices.ContainsFunc(p.by, func(d Dimension) bool { return d != ByRoute })
}

// Exact is what is left of a quota, after all nodes were asked.
type Exact struct {
	Remaining int64
	InDoubt   int64 // not part of Remaining
}
