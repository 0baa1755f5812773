// Package policy holds the routes and limits in force.
//
// Start with [Compile], which turns settings into an immutable [Settings]. [Settings.Match] finds the route and the rule of a
// request. A [Decision] spends from the request's limits and writes the limit headers. Settings have no sockets, so settings
// can be checked without a running server.
//
// A request spends from all policies that count it, or from none. A Decision is reused from request to request and
// allocates nothing. What a request has taken belongs to its [Admission], and ending.go says what it pays in the end.
//
// # Policies
//
// A request is counted by its layer's policy and by the configured policies that select it. Compile works out which those are:
// a group for each layer and plan, and in it a set for each route (limit.go). A [Payer] holds the credential's group, so a
// request searches for no policy.
//
// A bucket's identity has the policy's original name, window, algorithm and dimensions, but not its limit. So a lowered limit still sees
// what was spent. A plan has one limit; further windows are policies that name the plan.
//
// A request without the right to pass counts only in policies by address. Otherwise an anonymous client could use up a limit that the
// callers of a route share.
//
// A route can be free of the layer's policy (basic.go), and a policy can count by values that the caller chooses (chosen.go).
//
// Requests that manage keys, sessions and accounts spend from no quota (selflimits.go). Neither do requests for which the customer
// gets nothing (basic.go). An owner's plan and overrides change a policy's limit, and never its bucket (terms.go).
//
// Shadow policies are charged after the enforced ones have admitted the request. Each is charged alone, to show what it would
// add. They never make a request wait ([Shadows]).
package policy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// Limits is the limiter as the handlers use it. All methods are safe for concurrent use. Those that decide allocate nothing.
type Limits interface {
	// Bucket names the bucket of a subject under a policy.
	Bucket(policy string, rule limiter.Rule, subject []byte) limiter.BucketID
	// Take charges every charge or none and fills verdicts (same length and order). It may wait some milliseconds for a
	// transfer. The returned outcome is the worst of all: Undecided over Refused over Admitted.
	Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome
	// TryTake is Take without waiting. If wouldWait is true, nothing was charged and the other results have no meaning.
	TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (outcome limiter.Outcome, wouldWait bool)
	// Peek is Take's answer without the charge and without waiting.
	Peek(charge limiter.Charge) limiter.Verdict
	// Refund gives back what Take charged for a request that this node then answered with 503.
	Refund(charges []limiter.Charge)
	// Prepare makes room for a Spend, and Spend charges a cost that has been incurred. What does not fit becomes one of the Debts.
	Prepare(charge limiter.Charge) limiter.Verdict
	Spend(charge limiter.Charge) limiter.Verdict
	Debts() []limiter.Charge
	// Settle replaces the advance paid with the request's whole cost.
	Settle(paid *limiter.Charge, cost int64)

	// Limiter returns the limiter itself, or nil before it is open.
	Limiter() *limiter.Limiter
	// QuotaRules returns the rules of the quotas in use that differ from like only in their window or algorithm.
	QuotaRules(like limiter.QuotaID) []limiter.Rule
	// Recount asks all nodes to report their counts, and waits for them until ctx ends. mark is for quota.History.Pending.
	Recount(ctx context.Context) (mark uint64, err error)
	// IndexedQuotas and QuotaHistory are those of raftfsm.View.
	IndexedQuotas(prefix, from []byte, limit int) ([]quota.Indexed, error)
	QuotaHistory(id quota.ID) (*quota.History, error)
}

// Settings is one version of the routes, limits and scopes. It is immutable except for its counters. Policies, routes and buckets
// refer to each other by their positions in it. So a request takes one Settings at its beginning and keeps it, or starts again
// ([ErrMoved]). A cached token is valid only for the Settings that it was looked up with. It knows that Settings by its number, so
// that it does not keep the Settings in memory.
type Settings struct {
	*Catalog
	Names
	seq       uint64 // see Seq
	policies  policies
	matcher   *route.Matcher
	sites     *route.Sites // see CompareSites
	decisions *decisions
	shadows   *shadowSet
	advances  *runningAdvances // all Settings of a server share them
	audiences []Audience
	barriers  [][]*route.Barrier // by slot; nil if the settings have no finding
	// plans are the plans' rules by name.
	plans map[string]limiter.Rule
}

// Compile returns the Settings for these settings. The limits must have passed [FillLimits]. Counters of policies that last has too
// continue; last is nil for the first set.
func Compile(limits LimitConfig, routes []route.Route, scopes []string, last *Settings) (*Settings, error) {
	m, err := route.NewMatcher(routes)
	if err != nil {
		return nil, err
	}
	for _, r := range m.Routes() {
		if r.AnonymousLimit == nil {
			continue
		}
		if err := CheckRule(*r.AnonymousLimit); err != nil {
			return nil, &route.RouteError{Index: r.Index, Name: r.Name, Err: fmt.Errorf("anonymous limit: %w", err)}
		}
	}
	limits.Policies = WithParents(limits.Policies, routes)
	p, err := newPolicies(limits, m)
	if err != nil {
		return nil, err
	}
	set := &Settings{policies: p, matcher: m, Catalog: NewCatalog(scopes, routes), plans: limits.Plans}
	set.Names, err = NewNames(limits)
	if err != nil {
		return nil, err
	}
	var counted *decisions
	var shadowed *shadowSet
	set.advances = new(runningAdvances)
	if last != nil {
		set.advances = last.advances
		counted = last.decisions
		shadowed = last.shadows
		set.seq = last.seq + 1
	}
	set.decisions = newDecisions(counterNames(p.names), counted)
	set.shadows = newShadowSet(&set.policies, shadowed)
	return set, nil
}

// ErrMoved means that the settings changed while a request was being admitted. The request was refunded and must start again.
var ErrMoved = errors.New("limits changed meanwhile")

// InForce tells which settings are in force now.
type InForce interface {
	// Live returns the settings in force. It does not block.
	Live() *Settings
}

// Seq returns the number of the set. Each set has a higher one than the set that it was compiled after.
func (set *Settings) Seq() uint64 { return set.seq }

// Routes returns the configured routes in the order in which they are tried. The caller must not change them.
func (set *Settings) Routes() []*route.CompiledRoute { return set.matcher.Routes() }

// Match returns the route of a request and the rule that the request has to meet.
func (set *Settings) Match(q *route.Request) route.Requirement {
	n := set.matcher.Match(q)
	twoReadings := n.Rule != nil && n.Rule.Other != nil
	if twoReadings && set.unclearPrice(&n) {
		return route.Requirement{Bad: route.AmbiguousPath(q.Names)}
	}
	if set.barriers != nil {
		set.raiseBarriers(&n, q.Path)
	}
	return n
}

// Route returns the configured route with this name, or nil.
func (set *Settings) Route(name []byte) *route.CompiledRoute { return set.matcher.Named(name) }

// Plans returns the names of the plans, sorted.
func (set *Settings) Plans() []string { return slices.Sorted(maps.Keys(set.plans)) }

// HasPlan reports whether a plan has this name, or had it originally.
func (set *Settings) HasPlan(name string) bool {
	return set.policies.keyPlans[set.PlanName(name)] != nil
}

// NamedCheck returns the policy for checks that has this name, or nil.
func (set *Settings) NamedCheck(name []byte) *Limit { return set.policies.checks[string(name)] }

// Check returns the policy that counts checks which bring their own rule.
func (set *Settings) Check() *Limit { return set.policies.check }

// Gubernator returns the policy that counts the requests of Gubernator's API.
func (set *Settings) Gubernator() *Limit { return set.policies.gubernator }

// Count adds a verdict of p to the metrics. whole is the outcome of all charges that were decided together with it.
func (set *Settings) Count(p *Limit, bucket *limiter.BucketID, v *limiter.Verdict, whole limiter.Outcome) {
	set.decisions.note(p.index, bucket, v, whole)
}
