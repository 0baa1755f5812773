package config

import (
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
	"sluice/node/issuers"
	"sluice/node/tomlfile"
	"sluice/raftfsm/state"
)

// The cluster's levels from which every member accepts these values. The level of a setting's name is in the tag of its field.
const (
	calendarLevel         = state.Level4 // a window such as "month"
	byOwnerLevel          = state.Level4
	windowlessLevel       = state.Level5 // a balance or slots
	freeRuleLevel         = state.Level5 // a rule that costs 0
	extendedDurationLevel = state.Level5 // "90d" or "hour": members store the text as it is
	ownResourcesLevel     = state.Level5 // a scope of Sluice's own, without an entry in scopes.resources
	impliedResourcesLevel = state.Level6 // a resource that only a rule names
	negativePriceLevel    = state.Level6
	byChoiceLevel         = state.Level8  // "host", "header:NAME" or "path:NAME" in by
	relativePathLevel     = state.Level10 // a path that starts at the configuration's directory
	byClaimLevel          = state.Level11 // "header:X-Auth-…" in by
	byParameterLevel      = state.Level16 // "query:NAME" or "json:PATH" in by
	checkPlansLevel       = state.Level16 // plan_limits in a policy for checks
)

// Level returns the cluster's level from which every member can read the document. Only the sections that the document sets count:
// other members never see this node's own configuration.
func (s *LiveSettings) Level() uint64 {
	c, defaults := s.Config, Default()
	for _, section := range liveSections {
		if !slices.Contains(s.Sections, section.key) {
			section.reset(&c, &defaults)
		}
	}
	// An older member refuses a name that it does not know, even with an empty value. It never sees a default.
	level := tomlfile.Level(c, func(key string, _ bool) bool {
		return inSections(key, s.Sections) && c.origins.Named(key)
	})
	if s.extendedDurations {
		level = max(level, extendedDurationLevel)
	}
	if s.besideConfig {
		level = max(level, relativePathLevel)
	}
	return max(level, c.limitValuesLevel(), routes.ValuesLevel(c.Routes), issuers.ValuesLevel(c.Auth.Issuers...), s.Config.scopesLevel(s.Sections))
}

// LimitsLevel returns the cluster's level from which every member can count the configured limits. It looks at limits and at the
// rules of routes, but not at original_name. [LiveSettings.Level] looks at a whole document.
func (c *Config) LimitsLevel() uint64 {
	level := tomlfile.Level(*c, func(key string, empty bool) bool {
		ofPolicy := strings.HasPrefix(key, "limits.policies[") && !strings.HasSuffix(key, ".original_name")
		ofRule := strings.HasPrefix(key, "routes[") && strings.Contains(key, ".rules[")
		written := c.origins != nil && c.origins.Named(key)
		set := written || !empty // a program sets fields without a file
		return set && (ofPolicy || ofRule)
	})
	return max(level, c.limitValuesLevel())
}

// limitValuesLevel returns the level from which every member accepts the values of the limits and the costs of the rules.
func (c *Config) limitValuesLevel() uint64 {
	level := uint64(state.Level1)
	if slices.ContainsFunc(c.policies(), func(p namedPolicy) bool { return p.rule.Window.IsPeriod() }) {
		level = calendarLevel
	}
	for _, p := range c.Limits.Policies {
		if slices.Contains(p.By, string(policy.ByOwner)) {
			level = max(level, byOwnerLevel)
		}
		if p.byChoice() {
			level = max(level, byChoiceLevel)
		}
		if slices.ContainsFunc(p.By, func(d string) bool { return route.Choice(d).Reserved() }) {
			level = max(level, byClaimLevel)
		}
		if slices.ContainsFunc(p.By, func(d string) bool { return route.Choice(d).IsParameter() }) {
			level = max(level, byParameterLevel)
		}
		if slices.Contains(p.By, string(policy.ByCheck)) && len(p.PlanLimits) > 0 {
			level = max(level, checkPlansLevel)
		}
		if p.windowless() {
			level = max(level, windowlessLevel)
		}
		if slices.ContainsFunc(p.CostPerMillion, func(price int64) bool { return price < 0 }) {
			level = max(level, negativePriceLevel)
		}
	}
	for i := range c.Routes {
		if slices.ContainsFunc(c.Routes[i].Rules, func(rule routes.Rule) bool { return rule.Cost == 0 }) {
			level = max(level, freeRuleLevel)
		}
	}
	return level
}

// scopesLevel returns the level that these sections need because of resources that are not listed. Older members know only the listed ones.
func (c *Config) scopesLevel(sections []string) uint64 {
	if slices.Contains(sections, "scopes.resources") && len(c.Scopes.Resources) == 0 {
		return ownResourcesLevel
	}
	if len(c.Auth.Issuers) > 0 || !slices.Contains(sections, "routes") && !slices.Contains(sections, "scopes.resources") {
		return state.Level1
	}
	if len(c.impliedResources()) > 0 {
		return impliedResourcesLevel
	}
	for i := range c.Routes {
		for _, rule := range c.Routes[i].Rules {
			for _, scope := range rule.Scopes {
				if resource, _, ok := strings.Cut(scope, ":"); ok && !slices.Contains(c.Scopes.Resources, resource) {
					return ownResourcesLevel
				}
			}
		}
	}
	return state.Level1
}
