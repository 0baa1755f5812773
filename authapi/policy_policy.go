package authapi

import (
	"errors"
	"maps"
	"slices"

	"sluice/limiter"
)

// Limits is the limiter as the handlers use it. All methods are safe for concurrent use and allocate nothing.
type Limits interface {
	// Bucket names the bucket of a subject under a policy.
	Bucket(policy string, rule limiter.Rule, subject []byte) limiter.BucketID
	// Take charges every charge or none and fills verdicts (same length and order). It may wait some milliseconds for a
	// transfer. The returned outcome is the worst of all: Undecided over Refused over Admitted.
	Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome
	// TryTake is Take without waiting. wouldWait says that Take would wait: nothing was charged, and the rest says nothing.
	TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (outcome limiter.Outcome, wouldWait bool)
	// Peek is Take's answer without the charge and without waiting.
	Peek(charge limiter.Charge) limiter.Verdict
	// Refund gives back what Take charged for a request that this node then answered with 503.
	Refund(charges []limiter.Charge)
}

// live is what one LiveConfig makes possible. It is immutable but for its counters. Policies, routes and buckets refer to each other
// by their places in it, so a request takes it once, at its beginning, and goes by that one to its end, or begins anew (errLiveMoved);
// a cached credential holds for the one that it was looked up with, which it knows by its number: it must not keep the whole of it.
type live struct {
	seq       uint64 // counts them
	policies  policies
	matcher   *matcher
	decisions *decisions
	shadows   *shadowSet
	scopes    []string
	// plans are their rules by name.
	plans map[string]limiter.Rule
}

// newLive makes a live of cfg, whose rules are checked. Counters and connections to upstreams of what is in last too go on; last is
// nil for the first one.
func newLive(limits LimitConfig, routes []Route, scopes []string, last *live) (*live, error) {
	m, err := newMatcher(routes)
	if err != nil {
		return nil, err
	}
	p, err := newPolicies(limits, m)
	if err != nil {
		return nil, err
	}
	lv := &live{policies: p, matcher: m, scopes: slices.Clone(scopes), plans: limits.Plans}
	var counted *decisions
	var shadowed *shadowSet
	if last != nil {
		counted, shadowed = last.decisions, last.shadows
		lv.seq = last.seq + 1
	}
	lv.decisions = newDecisions(guardNames(p.names), counted)
	lv.shadows = newShadowSet(&lv.policies, shadowed)
	return lv, nil
}

// errLiveMoved: the limits that a request was admitted by are no longer in force, and it has given back what it spent.
var errLiveMoved = errors.New("limits changed meanwhile")

// inForce tells which settings are in force now.
type inForce interface {
	// Live returns the settings in force. It does not block.
	Live() *live
}

// Seq returns the number of the set. Each set has a higher one than the set that it was compiled after.
func (lv *live) Seq() uint64 { return lv.seq }

// Routes returns the configured routes in the order in which they are tried. The caller must not change them.
func (lv *live) Routes() []*configured { return lv.matcher.routes }

// Match returns the route of a request and the rule that the request has to meet.
func (lv *live) Match(q *question) need { return lv.matcher.need(q) }

// Plans returns the names of the plans, sorted.
func (lv *live) Plans() []string { return slices.Sorted(maps.Keys(lv.plans)) }

// NamedCheck returns the policy for checks that has this name, or nil.
func (lv *live) NamedCheck(name []byte) *policy { return lv.policies.checks[string(name)] }

// Check returns the policy that counts checks which bring their own rule.
func (lv *live) Check() *policy { return lv.policies.check }

// Gubernator returns the policy that counts the requests of Gubernator's API.
func (lv *live) Gubernator() *policy { return lv.policies.gubernator }

// Count adds a verdict of p to the metrics. whole is the outcome of all charges that were decided together with it.
func (lv *live) Count(p *policy, bucket *limiter.BucketID, v *limiter.Verdict, whole limiter.Outcome) {
	lv.decisions.note(p.index, bucket, v, whole)
}
