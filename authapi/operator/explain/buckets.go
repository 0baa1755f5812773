package explain

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/quota"
)

// This file chooses the buckets of an answer: those that count the subject now. A refusal by any other bucket is only history.

// maxShown bounds the limits, balances and slots that are read only to be listed. A policy by route has a bucket for each route.
const maxShown = 2 * MaxBuckets

// addCounters adds the limits, balances, slots and predictions to an answer that has its refusals.
func (s *Service) addCounters(ctx context.Context, by asker, t *target, out *Answer) {
	listed := len(t.refusals)
	recent := s.recent(ctx, by, t)
	refusals := slices.Concat(out.Refusals, t.refusals[listed:])
	out.UpstreamRefusals = upstreamRefusals(recent)
	open := unresolved(refusals, recent)
	replays := s.replays(t, recent, open)
	for _, r := range t.refusals {
		t.Buckets = append(t.Buckets, s.keysBuckets(t, r.KeyID, policy.SubjectBucket{Bucket: r.Bucket})...)
	}
	// A request that has passed since may have had another value, so it does not end a refusal that names one.
	byValue := slices.DeleteFunc(slices.Clone(refusals), func(r refusal.Refusal) bool { return len(r.Values) == 0 })
	t.Buckets = append(t.Buckets, s.bucketsOfRefusals(by, t, slices.Concat(open, byValue))...)
	visible := t.buckets(by, refusals)
	shown := visible[:min(len(visible), maxShown)]
	var spent []policy.SubjectBucket
	for _, next := range replays {
		spent = append(spent, next.Buckets...)
	}

	var wg sync.WaitGroup
	wg.Go(func() { out.RefusingNodes = append(out.RefusingNodes, s.Nodes.Refusing(ctx)...) })
	have := s.askCounters(ctx, slices.Concat(spent, shown))
	wg.Wait()

	if list := s.forecasts(by, replays, have); len(list) > 0 {
		out.Next = list[0].Prediction
		for _, other := range list[1:] {
			out.OtherPredictions = append(out.OtherPredictions, *other.Prediction)
		}
		next := list[0].replay
		shown = withSpent(withSpent(next.Buckets, s.keysBuckets(t, next.of.KeyID, next.Buckets...)), shown)
		// A limit that is not the target's own, such as that of its address, is shown only if it is in the way.
		shown = slices.DeleteFunc(shown, func(b policy.SubjectBucket) bool {
			own := quota.IsBalance(b.Quota) || indexOf(visible, &b) >= 0
			return !own && !slices.Contains(out.Next.RefusedBy, b.Policy)
		})
	}
	s.listCounters(t, shown, have, out)
}

// upstreamRefusals returns Answer.UpstreamRefusals. A record may be in the list twice.
func upstreamRefusals(recent []requestlog.Record) map[string]int {
	counts, seen := map[string]int{}, map[int64]bool{}
	for _, r := range recent {
		if r.Status == http.StatusTooManyRequests && r.Code == "" && !seen[r.Nanos] {
			counts[r.Route]++
			seen[r.Nanos] = true
		}
	}
	return counts
}

// listCounters adds the buckets of which a node has told to an answer, first those that have refused.
func (s *Service) listCounters(t *target, buckets []policy.SubjectBucket, have *counters, out *Answer) {
	for _, b := range buckets {
		switch {
		case quota.IsSlots(b.Quota):
			if slots, ok := have.slotsOf(&b); ok {
				out.Slots = append(out.Slots, slots)
			}
		case quota.IsBalance(b.Quota):
			if balance, ok := s.balanceOf(&b, have); ok {
				out.Balances = append(out.Balances, balance)
			}
		case len(out.Limits) < MaxBuckets:
			if limit, ok := have.limitOf(&b); ok {
				if t.Rejected {
					limit.NextPass = nil
				}
				if i := slices.IndexFunc(out.Refusals, func(r refusal.Refusal) bool { return r.Bucket == b.Bucket }); i >= 0 {
					limit.Values = out.Refusals[i].Values
				}
				out.Limits = append(out.Limits, limit)
			}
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
		isCaller := t.Kind == replica.KindKey || t.Kind == replica.KindUser
		switch {
		case r.IsCheck(), !set.HasPolicy(r.Policy):
		case !by.operator() && r.OrganizationID != by.organization: // the user may have left that organization
		case t.foreign && t.Kind == replica.KindOrganization:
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
