package policy

import (
	"cmp"
	"slices"
)

// Plan returns the plan of the credential's organization. It is PlanNone if there is no plan, or if the settings no longer have it.
func (p *Payer) Plan() string { return cmp.Or(p.group.plan, PlanNone) }

// AdmitsPlan reports whether the plan of a credential meets the rule.
func (r *Rule) AdmitsPlan(p *Payer) bool {
	return r.plans == nil || slices.Contains(r.plans, p.Plan())
}

// commonPlans returns the plans that meet two rules. nil stands for every plan.
func commonPlans(a, b []string) []string {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return slices.DeleteFunc(slices.Clone(a), func(plan string) bool { return !slices.Contains(b, plan) })
}
