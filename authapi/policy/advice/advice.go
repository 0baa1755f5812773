// Package advice finds what an operator should be warned about in valid settings and keys. No request depends on it.
//
// [UnwrittenPrices] and [PricedRoutes] examine a policy's prices, and [ScopeWarning] a key's scopes. A [Tally] joins equal warnings.
// Advice that needs the inside of a compiled policy.Settings is in package policy.
package advice

import (
	"fmt"
	"slices"

	"sluice/raftfsm/state"
)

// ScopeWarning returns a warning if a key's scopes are too wide for its holder under any settings, or "".
func ScopeWarning(scopes []string, owner, environment string) string {
	switch {
	case owner == "" && environment != state.EnvTest:
	case slices.Contains(scopes, "*"):
		return "the scope * gives a customer's key or a test key Sluice's own scopes too, such as limits:check: " +
			"list the scopes that it needs with `sluice key update KEY --scope SCOPE`"
	case state.ScopeAllows(scopes, "limits:check"):
		return "with limits:check, a customer's key or a test key can use up other customers' limits in the check API: " +
			"remove that scope with `sluice key update`"
	}
	return ""
}

// Tally counts the callers that have the same warning. The zero value is empty.
type Tally struct {
	entries []tallied
}

type tallied struct {
	warning, first string
	more           int
}

// maxTallied bounds the different warnings of a Tally.
const maxTallied = 10

// Add counts a caller, unless warning is "".
func (t *Tally) Add(caller, warning string) {
	i := slices.IndexFunc(t.entries, func(e tallied) bool { return e.warning == warning })
	switch {
	case i >= 0:
		t.entries[i].more++
	case warning != "" && len(t.entries) < maxTallied:
		t.entries = append(t.entries, tallied{warning: warning, first: caller})
	}
}

// Warnings returns each warning after its first caller, as in "line 3 and 2 more: …".
func (t *Tally) Warnings() (list []string) {
	for _, e := range t.entries {
		who := e.first
		if e.more > 0 {
			who += fmt.Sprintf(" and %d more", e.more)
		}
		list = append(list, who+": "+e.warning)
	}
	return list
}
