package policy

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"sluice/authapi/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// Never reports whether r refuses this cost however long the client waits. Such a refusal names no time to come back.
func Never(r limiter.Rule, cost int64) bool { return max(cost, 1) > (&Limit{Rule: r}).most() }

// never returns the first policy that has refused the request and always will, or -1.
func (d *Decision) never() int {
	for i := range d.n {
		if d.verdicts[i].Outcome == limiter.Refused && d.charges[i].Cost > d.policies[i].most() {
			return i
		}
	}
	return -1
}

// AppendRefusal appends a sentence that says why the request was refused. It needs no escaping in JSON.
func (d *Decision) AppendRefusal(b []byte) []byte {
	i := d.never()
	if i < 0 {
		return append(b, "the limit is used up; retry_after says when to come back"...)
	}
	p := d.policies[i]
	b = strconv.AppendInt(append(b, "the request costs "...), d.charges[i].Cost, 10)
	if p.most() == p.Rule.Limit {
		b = append(b, " and the limit is "...)
	} else {
		b = append(b, " and the burst is "...)
	}
	return append(strconv.AppendInt(b, p.most(), 10), ", so waiting does not help"...)
}

// Unpayable is a rule of a route that costs more than one of its limits ever admits at once.
type Unpayable struct {
	Route, Rule int    // indexes
	Policy      string // the name of a layer or of a configured policy; "" for a plan
	Plan        string
	Limit       limiter.Rule
}

// UnpayableCosts returns each such pair of rule and limit. A limit of 0 is meant to refuse everything, and is left out.
func UnpayableCosts(limits LimitConfig, routes []route.Route) (list []Unpayable) {
	plans := append([]string{""}, slices.Sorted(maps.Keys(limits.Plans))...)
	for i, entry := range routes {
		at := &route.CompiledRoute{Name: cmp.Or(entry.Name, entry.PathPrefix)}
		for j, rule := range entry.Rules {
			if rule.Cost <= 1 {
				continue
			}
			check := func(policy, plan string, r limiter.Rule) {
				if u := (Unpayable{i, j, policy, plan, r}); r.Limit > 0 && Never(r, rule.Cost) && !slices.Contains(list, u) {
					list = append(list, u)
				}
			}
			caller := func(layer, environment, plan string, r limiter.Rule) {
				if len(rule.Environments) > 0 && !slices.Contains(rule.Environments, environment) {
					return
				}
				if plan == "" {
					check(layer, "", r)
				} else {
					check("", plan, limits.Plans[plan])
				}
				for _, p := range limits.Policies {
					if !p.Shadow && Never(p.Rule, rule.Cost) && newConfigured(p, 0).counts(layer, environment, plan, at) {
						check(p.Name, "", p.Rule)
					}
				}
			}
			if rule.Anonymous {
				caller(policyAnonymous, state.EnvLive, "", limits.Anonymous)
			}
			for _, plan := range plans {
				if len(rule.Plans) > 0 && !slices.Contains(rule.Plans, cmp.Or(plan, PlanNone)) {
					continue
				}
				caller(policyAPIKey, state.EnvLive, plan, limits.APIKey)
				caller(policyAPIKey, state.EnvTest, plan, limits.APIKey)
				if len(entry.Credentials) == 0 || entry.Cookies || slices.Contains(entry.Credentials, "authorization") {
					caller(policyUser, state.EnvLive, plan, limits.User)
				}
			}
		}
	}
	return list
}
