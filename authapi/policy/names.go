package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Names translates between the present names of plans and policies and their original names. Each method takes either name, and
// returns an unknown name unchanged. The zero value knows of no renames.
//
// Records always store the original name, so a rename changes no record. Therefore it can be rolled back, and nodes agree on every
// count while only some of them have the new name.
type Names struct {
	plans, policies renames
}

// renames has only the plans, or only the policies, that were renamed.
type renames struct {
	nameByOriginal, originalByName map[string]string
}

// PlanName returns the name under which a plan is shown.
func (n Names) PlanName(name string) string { return cmp.Or(n.plans.nameByOriginal[name], name) }

// StoredPlan returns the name under which records refer to a plan.
func (n Names) StoredPlan(name string) string { return cmp.Or(n.plans.originalByName[name], name) }

// PolicyName returns the name under which a policy is shown.
func (n Names) PolicyName(name string) string { return cmp.Or(n.policies.nameByOriginal[name], name) }

// StoredPolicy returns the name under which records refer to a policy.
func (n Names) StoredPolicy(name string) string { return cmp.Or(n.policies.originalByName[name], name) }

// NameError says why a plan or a policy cannot have its original name.
type NameError struct {
	Plan, Policy string // one of them is ""
	Detail       string
}

// Error names the plan or policy, and the reason.
func (e *NameError) Error() string {
	return fmt.Sprintf("original name of %s: %s", cmp.Or(e.Plan, e.Policy), e.Detail)
}

// NewNames returns the names of these limits. The error is a *NameError.
func NewNames(limits LimitConfig) (n Names, err error) {
	plans := slices.Sorted(maps.Keys(limits.Plans))
	for _, name := range plans {
		original := limits.OriginalPlanNames[name]
		originalReserved := original == PlanNone
		wrong := n.plans.add(name, original, plans, originalReserved)
		if wrong != "" {
			return n, &NameError{Plan: name, Detail: wrong}
		}
	}
	var policies []string
	for _, p := range limits.Policies {
		policies = append(policies, p.Name)
	}
	for _, p := range limits.Policies {
		originalReserved := slices.Contains(builtInNames, p.OriginalName) || OfSignIn(p.OriginalName)
		wrong := n.policies.add(p.Name, p.OriginalName, policies, originalReserved)
		if wrong != "" {
			return n, &NameError{Policy: p.Name, Detail: wrong}
		}
	}
	return n, nil
}

// add notes that the entry name was first called original, or returns why that is not possible. If original is "" or equals name,
// the entry was not renamed. inUse are all present names. originalReserved is true if Sluice itself uses original as a name.
func (r *renames) add(name, original string, inUse []string, originalReserved bool) (wrong string) {
	switch {
	case original == "" || original == name:
		return ""
	case !validName(original):
		return fmt.Sprintf("want up to 63 lower-case letters, digits, dashes and underscores, not %.80q", original)
	case originalReserved:
		return fmt.Sprintf("%q is reserved: give the name that this entry had first", original)
	case slices.Contains(inUse, original):
		return fmt.Sprintf("another entry has the name %q: remove that entry, or choose another name for it", original)
	case r.nameByOriginal[original] != "":
		return fmt.Sprintf("%s has the original name %q too: only one entry can keep it", r.nameByOriginal[original], original)
	}
	if r.nameByOriginal == nil {
		r.nameByOriginal = map[string]string{}
		r.originalByName = map[string]string{}
	}
	r.nameByOriginal[original] = name
	r.originalByName[name] = original
	return ""
}

// validName reports whether a plan or a policy can have this name.
func validName(name string) bool {
	return name != "" && len(name) <= 63 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == ""
}
