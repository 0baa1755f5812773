package config

import (
	"slices"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/node/base/tomlfile"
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
	// An older member refuses a name that it does not know, even with an empty value. It never sees a default.
	level := tomlfile.Level(c, func(key string) bool { return inSections(key, s.Sections) && c.origins.Named(key) })
	if slices.ContainsFunc(c.Limits.Policies, hasValuesOfLevel16) {
		return max(level, state.Level16)
	}
	return max(level, state.Floor)
}

// hasValuesOfLevel16 reports whether a policy counts by a parameter, or has plan_limits for checks.
func hasValuesOfLevel16(p PolicyConfig) bool {
	byParameter := slices.ContainsFunc(p.By, func(d string) bool { return route.Choice(d).IsParameter() })
	return byParameter || (slices.Contains(p.By, string(policy.ByCheck)) && len(p.PlanLimits) > 0)
}
