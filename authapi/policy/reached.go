package policy

import (
	"slices"

	"sluice/limiter"
)

// This file compares the buckets of a key before and after a change, as [Settings.ExplainKey] returns them.

// Unreached is a changed limit that its caller never gets.
type Unreached struct {
	Changed SubjectBucket
	First   SubjectBucket // refuses first, at every route
}

// Unreached returns the limits that differ from before, and that another of the key's limits keeps it from reaching. It leaves out a
// limit that only returns to its default, because the change has promised no number then.
func (set *Settings) Unreached(before, after Subject) (list []Unreached) {
	for _, changed := range after.Buckets {
		same := func(b SubjectBucket) bool { return b.Policy == changed.Policy && b.Rule == changed.Rule }
		if changed.Source == "" || !set.countsRequests(&changed) || slices.ContainsFunc(before.Buckets, same) {
			continue
		}
		hides := func(b SubjectBucket) bool {
			// The limits that are built in show in the key itself.
			builtIn := set.Configured(b.Policy) == nil && set.Configured(changed.Policy) == nil
			covers := set.countsRequests(&b) && set.countsEverywhere(&b) && set.breadth(&b) >= set.breadth(&changed)
			refusesAll := b.Rule.Limit == 0 && changed.Rule.Limit > 0
			return !builtIn && covers && (refusesAll || (&Limit{Rule: changed.Rule}).hiddenBy(b.Rule))
		}
		if i := slices.IndexFunc(after.Buckets, hides); i >= 0 {
			list = append(list, Unreached{changed, after.Buckets[i]})
		}
	}
	return list
}

// ReplacedRate returns the key's previous limit, if one with a longer window has replaced it, and lets more requests pass at once.
func ReplacedRate(before, after Subject) (replaced limiter.Rule, ok bool) {
	was, is := before.Buckets[0].Rule, after.Buckets[0].Rule
	kept := slices.ContainsFunc(after.Buckets, func(b SubjectBucket) bool {
		return !b.Managing && b.Bucket == before.Buckets[0].Bucket
	})
	return was, !kept && is.Length() > was.Length() && capacityOf(is) > capacityOf(was)
}

// countsRequests reports whether a bucket is enforced at routes, and has the same units as the basic limit.
func (set *Settings) countsRequests(b *SubjectBucket) bool {
	p := set.Configured(b.Policy)
	return !b.Shadow && !b.Managing && (p == nil || p.prices == nil)
}

// countsEverywhere reports whether a bucket counts the key's requests of all routes and methods.
func (set *Settings) countsEverywhere(b *SubjectBucket) bool {
	p := set.Configured(b.Policy)
	if p == nil {
		return !set.policies.freeRoutes
	}
	return len(p.routes) == 0 && len(p.methods) == 0 && p.when == nil && b.Route == ""
}

// breadth ranks a bucket by the callers that share it. A narrower one cannot keep them all from reaching a broader one.
func (set *Settings) breadth(b *SubjectBucket) int {
	p := set.Configured(b.Policy)
	switch {
	case p == nil, slices.Contains(p.by, ByKey):
		return 0
	case slices.Contains(p.by, ByOwner):
		return 1
	}
	return 2
}
