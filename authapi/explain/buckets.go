package explain

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"sluice/authapi/cluster"
	"sluice/authapi/policy"
	"sluice/authapi/refusal"
	"sluice/limiter/quota"
)

// This file chooses the buckets of an answer: those that count the subject now. A refusal by any other bucket is only history.

// addCounters adds the limits, the balances and the prediction to an answer that has its refusals.
func (s *Service) addCounters(ctx context.Context, by asker, t *target, out *Answer) {
	recent := s.recent(ctx, by, t)
	open := unresolved(out.Refusals, recent)
	next := s.replay(t, recent, open)
	for _, r := range t.refusals {
		t.Buckets = append(t.Buckets, s.keysBuckets(t, r.KeyID, policy.SubjectBucket{Bucket: r.Bucket})...)
	}
	t.Buckets = append(t.Buckets, s.bucketsOfRefusals(by, t, open)...)
	visible := t.buckets(by, out.Refusals)
	asked := visible
	if next != nil {
		asked = withSpent(withSpent(next.Buckets, s.keysBuckets(t, next.of.KeyID, next.Buckets...)), visible)
	}

	var wg sync.WaitGroup
	wg.Go(func() { out.Balances = s.balances(ctx, asked) })
	if nodes, ok := s.Nodes.(Availability); ok {
		wg.Go(func() { out.RefusingNodes = append(out.RefusingNodes, nodes.Refusing(ctx)...) })
	}
	var limits []Limit
	windows := slices.DeleteFunc(slices.Clone(asked), func(b policy.SubjectBucket) bool { return quota.Windowless(b.Quota) })
	if len(windows) > 0 {
		limits = s.Nodes.Limits(ctx, windows)
	}
	wg.Wait()
	if next != nil {
		out.Next = s.predict(next, limits, out.Balances)
	}
	for i, l := range limits {
		l.Applies = windows[i].Cost > 0 // these come first and have their rules, so Limits has left none of them out
		if t.Rejected {
			l.NextPass = nil
		}
		// A limit that is not the target's own, such as that of its address, is shown only if it is in the way.
		if !l.Applies || indexOf(visible, &windows[i]) >= 0 || slices.Contains(out.Next.RefusedBy, l.Policy) {
			out.Limits = append(out.Limits, l)
		}
	}
	rank := func(name string) uint { // a policy without a refusal comes last
		return uint(slices.IndexFunc(out.Refusals, func(r refusal.Refusal) bool { return r.Policy == name }))
	}
	slices.SortStableFunc(out.Limits, func(a, b Limit) int { return cmp.Compare(rank(a.Policy), rank(b.Policy)) })
	slices.SortStableFunc(out.Balances, func(a, b Balance) int { return cmp.Compare(rank(a.Policy), rank(b.Policy)) })
}

func indexOf(list []policy.SubjectBucket, b *policy.SubjectBucket) int {
	return slices.IndexFunc(list, func(have policy.SubjectBucket) bool { return have.Bucket == b.Bucket })
}

// withSpent returns the buckets that the next request spends, followed by the rest of visible. It takes their sources from visible.
func withSpent(spent, visible []policy.SubjectBucket) []policy.SubjectBucket {
	list := slices.Clone(spent)
	for _, b := range visible {
		if i := indexOf(spent, &b); i >= 0 {
			list[i].Source, list[i].Shared = b.Source, b.Shared
		} else {
			list = append(list, b)
		}
	}
	return list
}

// keysBuckets returns those of the wanted buckets that count a key now, if the target is that key's owner.
func (s *Service) keysBuckets(t *target, keyID string, wanted ...policy.SubjectBucket) (list []policy.SubjectBucket) {
	if t.Kind != kindOwner || keyID == "" || !s.stillHas(t, keyID) {
		return nil
	}
	key, _ := s.Subjects.Subject(keyID) // after an error, the rest of the answer is still of use
	for _, b := range slices.Concat(key.Buckets, key.Windowless) {
		if indexOf(wanted, &b) >= 0 {
			b.Source = "the key " + keyID
			list = append(list, b)
		}
	}
	return list
}

// bucketsOfRefusals returns the buckets that the target alone does not name, if their policies still exist. Such a policy also counts
// by something else, or the plan is in the tokens of another issuer. open is the result of unresolved.
func (s *Service) bucketsOfRefusals(by asker, t *target, open []refusal.Refusal) (list []policy.SubjectBucket) {
	set := s.Settings.Live()
	for _, r := range open {
		b := policy.SubjectBucket{Policy: r.Policy, Bucket: r.Bucket, Quota: r.Quota}
		isCaller := t.Kind == cluster.KindKey || t.Kind == cluster.KindUser
		switch {
		case r.IsCheck(), !set.HasPolicy(r.Policy):
		case !by.operator() && r.OrganizationID != by.organization: // the user may have left that organization
		case t.foreign && t.Kind == cluster.KindOrganization:
			b.Source = "a request of " + r.UserID
			list = append(list, b)
		case t.foreign, t.Kind == kindOwner && r.KeyID == "", isCaller && slices.Contains(t.Others, r.Policy),
			by.operator() && set.CountsByChoice(r.Policy):
			list = append(list, b)
		}
	}
	return list
}

// buckets returns those of the target's buckets that the asker may see, first those that have refused. It adds the buckets of refused
// checks. refusals must begin with the newest.
func (t *target) buckets(by asker, refusals []refusal.Refusal) (list []policy.SubjectBucket) {
	add := func(b policy.SubjectBucket, refusedCost int64) {
		if indexOf(list, &b) < 0 {
			b.RefusedCost = refusedCost
			list = append(list, b)
		}
	}
	var own []policy.SubjectBucket
	if t.counters {
		own = slices.Concat(t.Windowless, t.Buckets)
	}
	for _, r := range refusals {
		b := policy.SubjectBucket{Policy: r.Policy, Bucket: r.Bucket, Quota: r.Quota, Source: "checked by " + cmp.Or(r.KeyID, "a proxy or service")}
		if r.IsCheck() {
			add(b, r.Cost)
		} else if i := indexOf(own, &b); i >= 0 {
			add(own[i], r.Cost)
		}
	}
	for _, b := range own {
		private := !b.Shadow && !b.Common
		if by.operator() || private {
			add(b, 0)
		}
	}
	return list
}
