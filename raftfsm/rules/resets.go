package rules

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Bounds on resets, part of the rules as those in rules.go are.
const (
	bucketSize      = 16
	maxResetTargets = 64
	// maxResets are kept at most; beyond manyResets the oldest are handed back to their first names.
	maxResets  = 4096
	manyResets = 2048
	// maxWindow is the limiter's longest window in seconds, which stands in for one that is not known.
	maxWindow = 2_678_400
	// leapYear is the longest calendar window.
	leapYear = 366 * 24 * 60 * 60
	// resetSlack is for clocks: how much longer than its windows can count a reset is kept, in milliseconds.
	resetSlack = 24 * 60 * 60 * 1000
	// maxOwnedResets are customers' at most, and one customer's only as many as an ownedPart of what is free of these.
	maxOwnedResets = 1024
	ownedPart      = 8
	// ownedSlack is resetSlack for customers' resets, which are many: ten times what clocks of a cluster may differ by.
	ownedSlack = 10 * 60 * 1000
)

// resetBucket empties the quotas among the targets, and gives the other buckets a new generation. It resets all of them or none.
func resetBucket(b *batch.Batch, c state.ResetBucket) state.Result {
	if len(c.Buckets) == 0 || len(c.Buckets) > maxResetTargets || c.Owner != "" && !batch.ValidID(c.Owner) {
		return batch.Refuse(state.CodeInvalid)
	}
	var ids []quota.ID
	rates := c
	rates.Buckets = nil
	for _, t := range c.Buckets {
		switch {
		case len(t.Quota) == 0:
			rates.Buckets = append(rates.Buckets, t)
		case len(t.Quota) == len(quota.ID{}) && quota.Valid(quota.ID(t.Quota)):
			ids = append(ids, quota.ID(t.Quota))
		default:
			return batch.Refuse(state.CodeInvalid)
		}
	}
	if len(rates.Buckets) > 0 {
		if result := newGenerations(b, rates); result.Count == 0 {
			return result
		}
	}
	if len(ids) > 0 {
		withQuotas(b, func(rules *quota.Rules) {
			for _, id := range ids {
				rules.Reset(id)
			}
		})
	}
	batch.Audit(b, c.Audit)
	return state.Result{Count: len(c.Buckets)}
}

// newGenerations gives each bucket a new generation. Result.Count is 0 if it has not done so.
//
// A generation cannot just be forgotten: its bucket would count from nothing once more, in the middle of a window and on
// each node at another time. So an old one is handed back first: from the windows that begin at or after the
// present horizon on the first name counts again, which every node that may act in such a window knows, as with rosters.
// It is dropped once no window before those can count. The horizon is the clock here: the proposer's may be wrong.
//
// A customer without room gets an outcome and not a refusal. A refusal would undo the handing back, so the customer would never
// get room again. From level 5 on, the same holds if the cluster has no room.
func newGenerations(b *batch.Batch, c state.ResetBucket) state.Result {
	now := loadLimiter(b).Horizon
	at := c.At
	if now > 0 {
		at = min(at, now) // a clock in the future must not make a reset last for ever
	}
	longest := int64(maxWindow)
	if b.Level() >= yearlyResetsLevel {
		longest = leapYear
	}
	fresh := make(map[string]*state.Reset, len(c.Buckets))
	for i := range c.Buckets {
		t := &c.Buckets[i]
		name := string(t.Bucket)
		if len(name) != bucketSize || fresh[name] != nil || len(t.Policy) > maxName || t.Window < 0 || t.Window > longest ||
			t.Fill < 0 || t.Fill > maxWindow {
			return batch.Refuse(state.CodeInvalid)
		}
		fresh[name] = &state.Reset{
			Bucket: t.Bucket, Generation: b.At.Index, At: at, Policy: t.Policy, Algorithm: t.Algorithm, Window: t.Window,
			Owner: c.Owner, Fill: t.Fill,
		}
	}
	var kept []*state.Reset
	more := len(c.Buckets) // resets than are remembered
	for _, r := range b.Scan(record.Reset.Prefix(), nil, maxResets+1) {
		old := new(state.Reset)
		if err := state.Unmarshal(r.Value, old); err != nil {
			b.Fail(fmt.Errorf("decode state: record %q: %w", r.Key, err))
			return state.Result{}
		}
		again := fresh[string(old.Bucket)]
		switch {
		case again != nil:
			again.Earlier = max(old.Until, old.Earlier)
			more--
		case old.Until != 0 && old.Until+counts(old) < now:
			b.Delete(r.Key)
		default:
			kept = append(kept, old)
		}
	}
	total := len(kept) + len(c.Buckets)
	if total > maxResets {
		if b.Level() >= handedBackResetsLevel && handBack(b, kept, total-manyResets, now) > 0 {
			b.Note(batch.ChangedCluster | batch.ChangedResets)
			return state.Result{Outcome: state.OutcomeNoRoom}
		}
		return batch.Refuse(state.CodeTooManyResets)
	}
	if c.Owner != "" && !ownedRoom(b, c.Owner, kept, len(c.Buckets), now) && more > 0 {
		return state.Result{Outcome: state.OutcomeNoRoom} // and no refusal: what was handed back stays so
	}
	handBack(b, kept, total-manyResets, now)
	for _, t := range c.Buckets {
		b.Store(record.Reset.Key(string(t.Bucket)), fresh[string(t.Bucket)])
	}
	b.Note(batch.ChangedCluster | batch.ChangedResets)
	return state.Result{Count: len(c.Buckets)}
}

// counts is how long after its beginning a window of r's bucket can matter: its own length, that of the one after it, and
// some time for clocks.
func counts(r *state.Reset) int64 {
	window := cmp.Or(r.Window, maxWindow)
	if r.Owner != "" {
		return (2*window+r.Fill)*1000 + ownedSlack
	}
	return 2*window*1000 + resetSlack
}

// ownedRoom reports whether a customer may have count more resets kept beside those that there are. Customers' resets end by
// themselves: once a bucket would be as it is without the reset, it can be handed back. That costs a token bucket what it
// holds, so it is done only if room is short, to the customer who needs it or to all.
func ownedRoom(b *batch.Batch, owner string, resets []*state.Reset, count int, now int64) bool {
	own, used := 0, 0
	for _, r := range resets {
		if r.Owner != "" {
			used++
		}
		if r.Owner == owner {
			own++
		}
	}
	own, used = own+count, used+count
	free := maxOwnedResets - used
	for _, r := range resets {
		if r.Owner == "" || r.Until != 0 || r.At+max(r.Window, r.Fill)*1000 >= now {
			continue
		}
		if used > maxOwnedResets/2 || r.Owner == owner && own*ownedPart*2 > free {
			r.Until = now
			b.Store(record.Reset.Key(string(r.Bucket)), r)
			b.Note(batch.ChangedCluster | batch.ChangedResets)
		}
	}
	return free >= 0 && (own == 1 || own*ownedPart <= free+ownedPart)
}

// handBack ends up to count of the resets that no window from before them needs any more, the oldest first, at the horizon
// now. Below level 3 only buckets that count by windows have an end: algorithms 1 and 2. Customers' resets end by ownedRoom.
// It returns how many resets it has ended.
func handBack(b *batch.Batch, resets []*state.Reset, count int, now int64) (ended int) {
	if count <= 0 {
		return 0
	}
	slices.SortStableFunc(resets, func(x, y *state.Reset) int { return cmp.Compare(x.Generation, y.Generation) })
	for _, r := range resets {
		if ended == count {
			break
		}
		ends := r.Algorithm == 1 || r.Algorithm == 2 || (r.Algorithm == 3 && b.Level() >= endingTokenResetsLevel)
		if r.Until != 0 || r.Owner != "" || r.At+counts(r) >= now || !ends {
			continue
		}
		r.Until = now
		b.Store(record.Reset.Key(string(r.Bucket)), r)
		ended++
	}
	return ended
}
