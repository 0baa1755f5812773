package config

import (
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

// CheckCosts returns a *ConfigError if a route costs more than one of its limits can ever admit. It is not part of Validate,
// because earlier releases started with such a configuration.
func (c Config) CheckCosts() error {
	v := validator{c: &c}
	v.costs()
	return errorOf(v.problems)
}

// CheckPlans returns a *ConfigError if a plan has no limit. It is not part of Validate: earlier releases started with such a plan
// and gave it a limit of 0, and all nodes must agree on a limit.
func (c Config) CheckPlans() error {
	v := validator{c: &c}
	v.planLimits()
	return errorOf(v.problems)
}

func (v *validator) planLimits() {
	for _, name := range slices.Sorted(maps.Keys(v.c.Plans)) {
		if key := "plans." + name + ".limit"; v.c.Plans[name].Limit == 0 && v.c.origins.Omitted(key) {
			v.fail(key, "is missing: write how many requests the plan allows in a window, or 0 to refuse all its requests")
		}
	}
}

func (v *validator) costs() {
	limits, err := v.c.apiLimits()
	if err != nil || v.kept || len(v.problems) > 0 {
		return
	}
	for _, u := range policy.UnpayableCosts(limits, routes.API(v.c.Routes)) {
		key, field, capacity := v.c.basicLimitKey(u.Policy, u.Plan, u.Route), ".limit", u.Limit.Limit
		if i := slices.IndexFunc(v.c.Limits.Policies, func(p PolicyConfig) bool { return p.Name == u.Policy }); i >= 0 {
			if key = fmt.Sprintf("limits.policies[%d]", i); u.Limit.Limit != v.c.Limits.Policies[i].Limit {
				field = ".plan_limits"
			}
		}
		if u.Limit.Burst > 0 {
			field, capacity = ".burst", u.Limit.Burst
		}
		v.fail(fmt.Sprintf("routes[%d].rules[%d].cost", u.Route, u.Rule),
			"is %d and %s is %d, so such a request never passes: change one of them, or keep those callers out of the rule; "+
				"to charge only one policy, put the cost into its prices",
			v.c.Routes[u.Route].Rules[u.Rule].Cost, v.also(key+field), capacity)
	}
}

// zeroFindings names each 0 that may be meant as "no bound": those that stand for a default, and the limits that refuse everything.
func (c *Config) zeroFindings() (found []Finding) {
	for _, v := range c.origins.ReplacedZeros(*c) {
		found = append(found, finding.New(v.Key, fmt.Sprintf("%s is 0, which means its default: %s", v.Key, v.Text), ""))
	}
	for _, p := range c.policies() {
		if p.rule.Limit != 0 || p.shadow {
			continue
		}
		cause := p.title + " has a limit of 0 and refuses all that it counts"
		if p.key == "limits.anonymous" && !c.Limits.countsRegistrations() {
			cause += ", also registrations; sign-ins still use limits.sign_in"
		}
		found = append(found, finding.New(p.key+".limit", cause, ""))
	}
	return found
}

// planLimitFindings names the plans without a limit. Only a start and stored settings accept such a plan.
func (c *Config) planLimitFindings() (found []Finding) {
	v := validator{c: c}
	v.planLimits()
	for _, m := range v.problems {
		found = append(found, finding.New(m.Key, m.String(), ""))
	}
	return found
}

// basicLimitKey returns the setting that holds a layer's limit. plan may be "", and the route's index may be -1.
func (c *Config) basicLimitKey(layer, plan string, route int) string {
	switch {
	case plan != "":
		return "plans." + plan
	case layer == "anonymous" && route >= 0 && c.Routes[route].AnonymousLimit.IsSet():
		return routes.Key(route) + ".anonymous_limit"
	}
	return "limits." + layer
}
