package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/node/config/routes"
)

// HasPlan reports whether a plan has this name, or had it originally.
func (c *Config) HasPlan(name string) bool {
	_, has := c.Plans[name]
	return has || slices.ContainsFunc(slices.Collect(maps.Values(c.Plans)), func(p RuleConfig) bool { return p.OriginalName == name })
}

// AdmissionNote says where an organization that is not a seller and has no plan is refused, and how to admit it.
func AdmissionNote(c *Config) string {
	var names []string
	for _, r := range routes.API(c.Routes) {
		for _, rule := range r.Rules {
			if !rule.Anonymous && len(rule.Scopes)+len(rule.Plans) == 0 {
				names = append(names, cmp.Or(r.Name, r.PathPrefix))
			}
		}
	}
	const cure = "Give those that should pass a plan with `sluice org set-plan`"
	if names == nil {
		return "such organizations get a 403 at a check that has neither a rule nor a scope. " + cure
	}
	plans := slices.Concat([]string{policy.PlanNone}, slices.Sorted(maps.Keys(c.Plans)))
	return fmt.Sprintf(`such organizations get a 403 at the rules without scopes of %s, and at a check that has neither a rule nor a scope. `+
		`%s. To admit every account, write plans = ["%s"] in those rules`, sortedList(names), cure, strings.Join(plans, `", "`))
}
