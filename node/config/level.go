package config

import (
	"slices"

	"sluice/authapi"
)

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
