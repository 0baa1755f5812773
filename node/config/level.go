package config

import (
	"slices"

	"sluice/authapi"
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
	return max(c.LimitsLevel(), c.issuersLevel())
}

// LimitsLevel returns the cluster's level from which every member can count the configured limits.
func (c *Config) LimitsLevel() uint64 {
	calendar := func(p namedPolicy) bool { return p.rule.Window.IsPeriod() }
	newer := func(p PolicyConfig) bool {
		return slices.Contains(p.By, string(authapi.ByOwner)) || p.Charge != "" || p.CostHeader != "" || len(p.CostFields) > 0
	}
	if slices.ContainsFunc(c.policies(), calendar) || slices.ContainsFunc(c.Limits.Policies, newer) {
		return 4
	}
	return 1
}
