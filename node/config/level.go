package config

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/node/config/routes"
	"sluice/raftfsm/state"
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
	return max(c.LimitsLevel(), c.issuersLevel(), routes.Level(c.Routes, c.origins), s.Config.scopesLevel(s.Sections), s.durationsLevel(),
		s.sectionsLevel(), c.namesLevel())
}

// sectionsLevel returns the level from which every member accepts the sections of the document.
func (s *LiveSettings) sectionsLevel() uint64 {
	if slices.Contains(s.Sections, "auth.registration") || slices.Contains(s.Sections, "limits.exempt_networks") {
		return 6
	}
	return 1
}

// durationsLevel returns the level from which every member can read the document's durations. Members store the text as it is.
func (s *LiveSettings) durationsLevel() uint64 {
	if s.extendedDurations {
		return 5
	}
	return 1
}

// scopesLevel returns the level that these sections need because of resources that are not listed. Older members know only the listed ones.
func (c *Config) scopesLevel(sections []string) uint64 {
	const ownResourcesLevel, impliedResourcesLevel = 5, 6
	if slices.Contains(sections, "scopes.resources") && len(c.Scopes.Resources) == 0 {
		return ownResourcesLevel
	}
	if len(c.Auth.Issuers) > 0 || !slices.Contains(sections, "routes") && !slices.Contains(sections, "scopes.resources") {
		return 1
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
	return 1
}

// LimitsLevel returns the cluster's level from which every member can count the configured limits.
func (c *Config) LimitsLevel() uint64 {
	calendar := func(p namedPolicy) bool { return p.rule.Window.IsPeriod() }
	newer := func(p PolicyConfig) bool {
		return slices.Contains(p.By, string(authapi.ByOwner)) || p.Charge != "" || p.CostHeader != "" || len(p.CostFields) > 0
	}
	if c.setsPrices() {
		return pricesLevel
	}
	if c.setsSelling() {
		return sellingLevel
	}
	if c.selectsEnvironments() {
		return state.EnvironmentLevel
	}
	if slices.ContainsFunc(c.policies(), calendar) || slices.ContainsFunc(c.Limits.Policies, newer) {
		return 4
	}
	return 1
}

// sellingLevel is the cluster's level from which every member knows the settings that setsSelling looks for.
const sellingLevel = 5

// setsSelling reports whether a rule costs 0, or a policy is a balance or slots or has one of the settings below. An empty
// value counts too, because older members do not know the name.
func (c *Config) setsSelling() bool {
	for i, p := range c.Limits.Policies {
		for name, set := range map[string]bool{
			"hold": p.Hold != 0, "methods": len(p.Methods) > 0, "plan_limits": len(p.PlanLimits) > 0, "refund": len(p.Refund) > 0,
			"notify_at": len(p.NotifyAt) > 0, "cost_per_million": len(p.CostPerMillion) > 0, "hold_per_kib": p.HoldPerKiB != 0, "low_at": p.LowAt != 0,
		} {
			if set || p.windowless() || c.origins != nil && c.origins.Named(fmt.Sprintf("limits.policies[%d].%s", i, name)) {
				return true
			}
		}
	}
	return slices.ContainsFunc(c.Routes, func(r routes.Entry) bool {
		return slices.ContainsFunc(r.Rules, func(rule routes.Rule) bool { return rule.Cost == 0 })
	})
}

// selectsEnvironments reports whether a policy or a route's rule has the setting environments. An empty list counts too, because
// older members do not know the name.
func (c *Config) selectsEnvironments() bool {
	named := func(key string) bool { return c.origins != nil && c.origins.Named(key+".environments") }
	for i, p := range c.Limits.Policies {
		if len(p.Environments) > 0 || named(fmt.Sprintf("limits.policies[%d]", i)) {
			return true
		}
	}
	for i := range c.Routes {
		for j, rule := range c.Routes[i].Rules {
			if len(rule.Environments) > 0 || named(fmt.Sprintf("routes[%d].rules[%d]", i, j)) {
				return true
			}
		}
	}
	return false
}
