package consequence

import (
	"fmt"
	"slices"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// This file says what holds after a change of a limit or a plan, if that is not the new limit. It asks the code behind `limits explain`.

// explain returns the buckets of a key. ok is false if they are not known.
func (c *comparison) explain(k *state.APIKey, a policy.Account) (s policy.Subject, ok bool) {
	if c.limits == nil {
		return s, false
	}
	a.Now = c.now
	s, err := c.set.ExplainKey(c.limits, s, k, a)
	return s, err == nil
}

// compareOwnLimits compares two versions of a key.
func (c *comparison) compareOwnLimits(org *state.Organization, before, after *state.APIKey) {
	a, err := organization.AccountOf(c.from, org, after.Owner, c.now)
	if err != nil || after.RateLimit == 0 {
		return
	}
	was, known := c.explain(before, a)
	is, ok := c.explain(after, a)
	if !known || !ok {
		return
	}
	c.warnOfUnreached(after.ID, was, is)
	if rate, replaced := policy.ReplacedRate(was, is); replaced && before.Owner == after.Owner {
		c.warn(after.ID, "this limit replaces that of %s, so the key can spend it at once: to keep both, write the longer one as a policy by key", ruleText(rate))
	}
}

// compareTerms compares what a live key without its own limit gets in two versions of an account. owner may be "".
func (c *comparison) compareTerms(id, owner string, before, after policy.Account) {
	k := &state.APIKey{OrganizationID: after.Organization.ID, Owner: owner, Environment: state.EnvLive}
	was, known := c.explain(k, before)
	if is, ok := c.explain(k, after); known && ok {
		c.warnOfUnreached(id, was, is)
	}
}

func (c *comparison) warnOfUnreached(id string, before, after policy.Subject) {
	for _, u := range c.set.Unreached(before, after) {
		if c.caller != nil && u.First.Common {
			continue // as in an explanation, only operators see a limit that other organizations share
		}
		c.warn(id, "the limit of %s (%s) is never reached, because the policy %s allows only %s",
			ruleText(u.Changed.Rule), u.Changed.Source, u.First.Policy, ruleText(u.First.Rule))
	}
}

// newBasicLimit returns "plan" or "override" if that gives keys another basic limit, and otherwise "".
func (c *comparison) newBasicLimit(before, after state.OwnerTerms) string {
	const basic = "api_key"
	was, had := before.Overrides.Limit(basic, c.now.UnixMilli())
	switch is, has := after.Overrides.Limit(basic, c.now.UnixMilli()); {
	case after.Plan != before.Plan:
		return "plan"
	case has && (!had || is != was):
		return "override"
	}
	return ""
}

// warnOfOwnLimits names those of the keys whose own limits take the place of a new basic limit, or refuse before it. source is the
// result of newBasicLimit. follows reports whether the change concerns a key.
func (c *comparison) warnOfOwnLimits(id, source string, org *state.Organization, keys []state.APIKey, follows func(*state.APIKey) bool) {
	var kept []string
	states := organization.NewKeyStates(c.from, c.now)
	for i := range keys {
		k := &keys[i]
		if k.RateLimit == 0 || !follows(k) || !c.works(states, k) {
			continue
		}
		a, err := organization.AccountOf(c.from, org, k.Owner, c.now)
		if err != nil {
			continue
		}
		inForce := c.set.LimitsInForce(k, a)
		if !slices.ContainsFunc(inForce, func(l policy.LimitInForce) bool { return !l.Own }) {
			kept = append(kept, k.ID+" with "+ruleText(inForce[0].Rule))
		}
	}
	if kept != nil {
		c.warn(id, "these keys keep their own limits, which do not follow the %s: %s; `sluice key set-limit KEY --none` removes such a limit", source, named(kept))
	}
}

func ruleText(r limiter.Rule) string { return fmt.Sprint(organization.RateLimitOf(r.Limit, r.Window)) }
