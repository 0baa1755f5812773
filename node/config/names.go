package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/policy"
)

// originalNames checks the setting original_name.
func (v *validator) originalNames(limits policy.LimitConfig) {
	for _, p := range v.c.policies() {
		if p.rule.OriginalName != "" && !strings.HasPrefix(p.key, "plans.") && !strings.HasPrefix(p.key, "limits.policies[") {
			v.fail(p.key+".original_name", "must be left out: only plans and limits.policies can be renamed")
		}
	}
	_, err := policy.NewNames(limits)
	if wrong, ok := errors.AsType[*policy.NameError](err); ok {
		key := "plans." + wrong.Plan
		if i := slices.IndexFunc(limits.Policies, func(p policy.Policy) bool { return p.Name == wrong.Policy }); i >= 0 {
			key = fmt.Sprintf("limits.policies[%d]", i)
		}
		v.fail(key+".original_name", "%s", wrong.Detail)
	}
}

// namesLevel returns the cluster's level from which every member knows original_name, if c has that setting. An empty value
// counts too.
func (c *Config) namesLevel() uint64 {
	rules := c.policies()
	for i, p := range c.Limits.Policies { // for balances and slots
		rules = append(rules, namedPolicy{key: fmt.Sprintf("limits.policies[%d]", i), rule: p.RuleConfig})
	}
	for _, p := range rules {
		if p.rule.OriginalName != "" || c.origins != nil && c.origins.Named(p.key+".original_name") {
			return 6
		}
	}
	return 1
}
