package explain

import (
	"cmp"
	"context"
	"slices"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
)

// This file finds the buckets of policies that count by host, by a header or by a segment of the path. They count the requests of
// all organizations, so only operators can ask for them by their value.

// byValue returns the target of a text for which [policy.Settings.NamesValue] is true, with the refusals of its buckets.
func (s *Service) byValue(ctx context.Context, set *policy.Settings, text string) (*target, error) {
	subject, err := set.ExplainValue(s.Limits, text)
	if err != nil {
		return nil, err
	}
	t := &target{Subject: subject, counters: true, refusals: []refusal.Refusal{}, missing: []string{}}
	t.Buckets = t.Buckets[:min(len(t.Buckets), MaxBuckets)]
	for _, b := range t.Buckets {
		found, missing := s.Nodes.Refusals(ctx, refusal.Filter{Bucket: b.Bucket})
		t.refusals = append(t.refusals, found...)
		t.missing = append(t.missing, missing...)
	}
	slices.SortStableFunc(t.refusals, func(a, b refusal.Refusal) int { return cmp.Compare(b.Millis, a.Millis) })
	slices.Sort(t.missing)
	t.missing = slices.Compact(t.missing)
	return t, nil
}

// chosenBuckets returns the buckets of such policies that have refused the target. The target alone does not name them.
func (s *Service) chosenBuckets(t *target) (list []policy.SubjectBucket) {
	set := s.Settings.Live()
	for _, r := range t.refusals {
		if set.CountsByChoice(r.Policy) {
			list = append(list, policy.SubjectBucket{Policy: r.Policy, Bucket: r.Bucket})
		}
	}
	return list
}
