package authapi

import (
	"errors"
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
func newLive(cfg LiveConfig, last *live) (*live, error) {
	m, err := newMatcher(cfg.Routes)
	if err != nil {
		return nil, err
	}
	p, err := newPolicies(cfg.Limit, m)
	if err != nil {
		return nil, err
	}
	lv := &live{policies: p, matcher: m, scopes: slices.Clone(cfg.ScopeResources), plans: cfg.Limit.Plans}
	var counted *decisions
	var shadowed *shadowSet
	if last != nil {
		m.takeUpstreams(last.matcher)
		counted, shadowed = last.decisions, last.shadows
		lv.seq = last.seq + 1
	}
	lv.decisions = newDecisions(guardNames(p.names), counted)
	lv.shadows = newShadowSet(&lv.policies, shadowed)
	return lv, nil
}

// errLiveMoved: the limits that a request was admitted by are no longer in force, and it has given back what it spent.
var errLiveMoved = errors.New("limits changed meanwhile")
