package impact

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// This file reads the scopes of the working keys. A route that needs a scope has admitted only the customers whose keys have it.

// eachWorkingKey calls visit with each working key and the scopes that count for it before the change. It reports whether it has read
// all keys by the deadline.
func (c *Change) eachWorkingKey(deadline time.Time, visit func(k *state.APIKey, scopes []string)) bool {
	complete := true
	organizations := func(after string) ([]state.Organization, error) { return c.State.Organizations(after, pageSize) }
	allOrganizations := eachUntil(deadline, organizations, func(org *state.Organization) string {
		keys := func(after string) ([]state.APIKey, error) { return c.State.Keys(org.ID, after, pageSize) }
		complete = complete && (org.DeletedAt != 0 || eachUntil(deadline, keys, func(k *state.APIKey) string {
			if keyState := k.State(c.Now.UnixMilli()); keyState != state.KeyRevoked && keyState != state.KeyExpired {
				visit(k, standing{c.Before, org}.scopes(k))
			}
			return k.ID
		}))
		return org.ID
	})
	return allOrganizations && complete
}

// ownerID names an owner among those of all organizations.
type ownerID struct{ organization, owner string }

// ownersScopes returns the scopes of each owner's live keys, if an owner's keys lose a route that needs scopes. Otherwise, or if there
// are too many keys, it returns nil.
func (c *Change) ownersScopes(routes []routeChange, deadline time.Time) map[ownerID][]string {
	if c.Before == nil || !slices.ContainsFunc(routes, routeChange.losesScopedKeys) {
		return nil
	}
	all := map[ownerID][]string{}
	complete := c.eachWorkingKey(deadline, func(k *state.APIKey, scopes []string) {
		if id := (ownerID{k.OrganizationID, k.Owner}); k.Owner != "" && k.Environment != state.EnvTest {
			all[id] = slices.Compact(slices.Sorted(slices.Values(append(all[id], scopes...))))
		}
	})
	if !complete {
		return nil
	}
	return all
}

// TakenScopes returns the scopes of rules that working keys have, and that only another issuer can grant after the change. If the keys
// cannot be read in time, it returns all such scopes of rules.
func (c *Change) TakenScopes() []string {
	taken := map[string]bool{} // true if a key has the scope
	for _, r := range c.routes() {
		for _, method := range policy.UsualMethods {
			for _, scope := range r.scopesBefore(method) {
				if c.After.ForeignScope(scope) && !c.Before.ForeignScope(scope) && c.After.RuleNeeds(scope) {
					taken[scope] = false
				}
			}
		}
	}
	complete := len(taken) == 0 || c.eachWorkingKey(time.Now().Add(c.Timeout), func(_ *state.APIKey, scopes []string) {
		for scope, held := range taken {
			taken[scope] = held || state.ScopeAllows(scopes, scope)
		}
	})
	maps.DeleteFunc(taken, func(_ string, held bool) bool { return complete && !held })
	return slices.Sorted(maps.Keys(taken))
}

// ResourcesLine returns the line of the settings with which keys keep the scopes. listed is scopes.resources after the change.
func ResourcesLine(listed, scopes []string) string {
	var quoted []string
	for _, name := range slices.Concat(listed, scopes) {
		resource, _, _ := strings.Cut(name, ":")
		quoted = distinct.Append(quoted, fmt.Sprintf("%q", resource))
	}
	return "scopes.resources = [" + strings.Join(quoted, ", ") + "]"
}
