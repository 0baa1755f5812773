package authapi

import (
	"fmt"
	"slices"
	"strings"

	"sluice/raftfsm/state"
)

// maxScopes bounds a key's scopes, maxScopeLen each, in bytes.
const maxScopes = 100

const maxScopeLen = 100

// checkScopes checks scopes against the catalogue and drops repetitions.
func (lv *live) checkScopes(scopes []string) (clean []string, wrong string) {
	if len(scopes) == 0 || len(scopes) > maxScopes {
		return nil, "must have 1 to 100 scopes"
	}
	for _, scope := range scopes {
		if !lv.validScope(scope) {
			if len(scope) > maxScopeLen {
				return nil, "has a scope that is too long"
			}
			return nil, fmt.Sprintf("%q is not a scope: it must be <resource>:<action>, <resource>:* or *, with a resource of %s",
				scope, strings.Join(lv.scopes, ", "))
		}
		if !slices.Contains(clean, scope) {
			clean = append(clean, scope)
		}
	}
	return clean, ""
}

func (lv *live) validScope(scope string) bool {
	if scope == "*" {
		return true
	}
	resource, action, ok := strings.Cut(scope, ":")
	if !ok || len(scope) > maxScopeLen || !slices.Contains(lv.scopes, resource) {
		return false
	}
	if action == "*" {
		return true
	}
	for i, ch := range []byte(action) {
		switch {
		case ch >= 'a' && ch <= 'z':
		case i > 0 && (ch >= '0' && ch <= '9' || ch == '-' || ch == '_'):
		default:
			return false
		}
	}
	return action != ""
}

var (
	rolesAll   = []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}
	rolesAdmin = []string{state.RoleOwner, state.RoleAdmin}
	rolesOwner = []string{state.RoleOwner}
)

// scopeClass is what kind of right a scope is, as far as roles go.
type scopeClass uint8

const (
	classRead   scopeClass = 0
	classUse    scopeClass = 1
	classManage scopeClass = 2
)

// roleScopes is what a token gives of the scopes that a configured route or a forward-auth check asks for: by the role
// in the organization that the token speaks for.
var roleScopes = [...]roleGrant{
	classRead:   {"`<resource>:read`, but for `audit-logs`", rolesAll},
	classUse:    {"every other action on a resource that is not Sluice's own", []string{state.RoleOwner, state.RoleAdmin, state.RoleMember}},
	classManage: {"every other action on `organizations`, `api-keys`, `audit-logs` and `tokens`; `audit-logs:read`; `*`", rolesAdmin},
}

// roleGrant is a class of scopes and the roles that have them.
type roleGrant struct {
	name  string // in docs/permissions.md
	roles []string
}

// roleGrants returns the table that roleAllows decides by. The caller must not change it.
func roleGrants() []roleGrant { return roleScopes[:] }

// ownResources are Sluice's own: what is done with them is management.
var ownResources = [...]string{"organizations", "api-keys", "audit-logs", "tokens"}

// classOf allocates nothing: it stands on the way of every check.
func classOf(scope string) scopeClass {
	resource, action, _ := strings.Cut(scope, ":")
	if resource == "*" || resource == "" {
		return classManage
	}
	if action == "read" && resource != "audit-logs" {
		return classRead
	}
	for _, own := range ownResources {
		if resource == own {
			return classManage
		}
	}
	return classUse
}

// roleAllows says whether a role gives a scope.
func roleAllows(role, scope string) bool {
	return slices.Contains(roleScopes[classOf(scope)].roles, role)
}

// scopesOfRole writes what roleAllows as scopes.
func (lv *live) scopesOfRole(role string) []string {
	var scopes []string
	for _, resource := range lv.scopes {
		switch every := resource + ":*"; {
		case roleAllows(role, "*"):
			return []string{"*"}
		case roleAllows(role, every):
			scopes = append(scopes, every)
		case roleAllows(role, resource+":read"):
			scopes = append(scopes, resource+":read")
		}
	}
	return scopes
}
