package policy

import (
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/raftfsm/state"
)

// This file says which scopes exist, and which of them a role or another issuer's token gives.
//
// Start with [NewCatalog] and [RoleAllows]. The checks that run for each request allocate nothing.

const (
	maxScopes   = 100 // of one key
	maxScopeLen = 100 // in bytes
)

// CheckScopes checks scopes against the catalogue and drops repetitions. The list may be empty.
func (c *Catalog) CheckScopes(scopes []string) (clean []string, wrong string) {
	if len(scopes) > maxScopes {
		return nil, "must have at most 100 scopes"
	}
	for _, scope := range scopes {
		if !c.ValidScope(scope) {
			if len(scope) > maxScopeLen {
				return nil, "has a scope that is too long"
			}
			offered := strings.Join(c.offered, ", ")
			resource, action, _ := strings.Cut(scope, ":")
			if validAction(action) && validResource(resource) {
				step := "add " + resource + " to scopes.resources"
				if rulesAddResources(c.listed, c.issuers) { // a list would replace the resources of all rules
					step = "first name it in the scopes of a route's rule"
				}
				return nil, fmt.Sprintf("%q is not a scope: %s in the cluster's settings, or use one of the resources %s", scope, step, offered)
			}
			return nil, fmt.Sprintf("%q is not a scope: it must be <resource>:<action> or <resource>:*, with a resource of %s; "+
				"a key needs no scope for rules that name none", scope, offered)
		}
		clean = distinct.Append(clean, scope)
	}
	return clean, ""
}

// ValidScope reports whether a key may be given this scope.
func (c *Catalog) ValidScope(scope string) bool {
	if scope == "*" {
		return true
	}
	resource, action, ok := strings.Cut(scope, ":")
	return ok && len(scope) <= maxScopeLen && slices.Contains(c.all, resource) && validAction(action)
}

// WellFormedScope reports whether a key could be given this scope, if the settings had its resource.
func WellFormedScope(scope string) bool {
	resource, action, _ := strings.Cut(scope, ":")
	return scope == "*" || (len(scope) <= maxScopeLen && validResource(resource) && validAction(action))
}

func resourceOf(scope string) string {
	resource, _, _ := strings.Cut(scope, ":")
	return resource
}

// validResource reports whether the configuration could list this name.
func validResource(name string) bool {
	return name != "*" && validAction(name) && !strings.Contains(name, "_")
}

// validAction reports whether action is "*", or a lower-case letter followed by such letters, digits, dashes and underscores.
func validAction(action string) bool {
	if action == "*" {
		return true
	}
	for i, ch := range []byte(action) {
		letter := ch >= 'a' && ch <= 'z'
		digit := ch >= '0' && ch <= '9'
		switch {
		case letter:
		case i == 0:
			return false
		case digit, ch == '-', ch == '_':
		default:
			return false
		}
	}
	return action != ""
}

var (
	// RolesAll is every role.
	RolesAll = []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}
	// RolesAdmin are the roles that manage an organization.
	RolesAdmin = []string{state.RoleOwner, state.RoleAdmin}
	// RolesOwner is the owner alone.
	RolesOwner = []string{state.RoleOwner}
)

// scopeClass groups the scopes that the same roles have.
type scopeClass uint8

const (
	classRead   scopeClass = 0
	classUse    scopeClass = 1
	classManage scopeClass = 2
)

// roleScopes says which roles have the scopes that a configured route or a forward-auth check asks for. A token has its
// user's role in the token's organization.
var roleScopes = [...]RoleGrant{
	classRead:   {"`<resource>:read`, but for `audit-logs`", RolesAll},
	classUse:    {"every other action on a resource that is not Sluice's own", []string{state.RoleOwner, state.RoleAdmin, state.RoleMember}},
	classManage: {"every other action on `organizations`, `api-keys`, `audit-logs` and `tokens`; `audit-logs:read`; `*`", RolesAdmin},
}

// RoleGrant is a class of scopes and the roles that have them.
type RoleGrant struct {
	Name  string // in docs/reference/permissions.md
	Roles []string
}

// RoleGrants returns the table that RoleAllows decides by. The caller must not change it.
func RoleGrants() []RoleGrant { return roleScopes[:] }

// ownResources are those of Sluice's own resources whose actions count as management.
var ownResources = [...]string{"organizations", "api-keys", "audit-logs", "tokens"}

// classOf returns the class of a scope. It allocates nothing, because it runs in every check.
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

// RoleAllows reports whether a role gives a scope.
func RoleAllows(role, scope string) bool {
	return slices.Contains(roleScopes[classOf(scope)].Roles, role)
}

// ScopesOfRole returns the scopes that RoleAllows grants to a role.
func (c *Catalog) ScopesOfRole(role string) []string {
	var scopes []string
	for _, resource := range c.all {
		every := resource + ":*"
		switch {
		case RoleAllows(role, "*"):
			return []string{"*"}
		case c.ForeignScope(every): // only another issuer grants it
		case resource == balancesResource && !c.Shadowed(every): // only admins have a right to Sluice's balances
		case RoleAllows(role, every):
			scopes = append(scopes, every)
		case RoleAllows(role, resource+":read"):
			scopes = append(scopes, resource+":read")
		}
	}
	return scopes
}

// SetIssuers says whether other issuers are configured. Call it only before the Catalog is in use.
func (c *Catalog) SetIssuers(configured bool) {
	c.issuers = configured
	c.all = Resources(c.listed, c.routes, configured)
	c.offered = offeredResources(c.all, c.listed, c.routes)
}

// ForeignScope reports whether only another issuer can grant a scope that a route or a check asks for. It allocates nothing.
// Sluice's own resources count only if they are listed: a rule may mean an issuer's "tokens:read", and anybody who registers would
// otherwise meet it.
func (c *Catalog) ForeignScope(scope string) bool {
	if !c.issuers || scope == "*" {
		return false
	}
	resource, _, ok := strings.Cut(scope, ":")
	return !ok || !slices.Contains(c.listed, resource)
}

// ForeignAllows reports whether the scopes of another issuer's token give a scope. As for a key, "*" stands only for the scopes of the
// configured resources: the issuer may not mean it as a wildcard at all.
func (c *Catalog) ForeignAllows(granted []string, need string) bool {
	for i, scope := range granted {
		if scope == "*" && c.ForeignScope(need) {
			continue
		}
		if state.ScopeAllows(granted[i:i+1], need) {
			return true
		}
	}
	return false
}
