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
