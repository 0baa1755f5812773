package policy

import (
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file has the rules of scopes.self_service. Every account owns an organization, so a role or a key's scope there proves nothing.
//
// If the settings have the list, an organization that is not a seller is a self-service organization. Its keys and sessions have
// only the listed scopes at rules and checks. It is also one customer: its id counts as the owner of all its keys and sessions.
// Sluice's own API still uses the stored scopes and the stored owner.

// UseSelfService gives the catalog the scopes of self-service organizations. If list is nil, there are no such organizations.
// Call it only before the Catalog is in use.
func (c *Catalog) UseSelfService(list *[]string) {
	c.selfService, c.selfServiceSetting = nil, ""
	if list == nil {
		return
	}
	c.selfService = distinct.Append([]string{}, *list...)
	c.selfServiceSetting = web.NewSetting("scopes.self_service", c.selfService)
}

// SelfServiceScopes returns the list, or nil if the settings have none. The caller must not change it.
func (c *Catalog) SelfServiceScopes() []string { return c.selfService }

// SameSelfService reports whether both catalogs have the same list, or both have none.
func (c *Catalog) SameSelfService(other *Catalog) bool {
	return (c.selfService == nil) == (other.selfService == nil) && slices.Equal(c.selfService, other.selfService)
}

// SelfServiceSetting returns the list as the cause of a refusal.
func (c *Catalog) SelfServiceSetting() web.Setting { return c.selfServiceSetting }

// IsSelfService reports whether org is a self-service organization. An unknown organization (nil) is not a seller.
func (c *Catalog) IsSelfService(org *state.Organization) bool {
	return c.selfService != nil && (org == nil || !org.Seller)
}

// CountedOwner returns the owner that applications and policies get for a key of org with this stored owner.
func (c *Catalog) CountedOwner(org *state.Organization, stored string) string {
	if org != nil && c.IsSelfService(org) {
		return org.ID
	}
	return stored
}

// Lists reports whether a self-service organization can meet a scope that a rule or a check asks for. It allocates nothing.
func (c *Catalog) Lists(scope string) bool { return state.ScopeAllows(c.selfService, scope) }

// EachListed visits what is left of distinct scopes in a self-service organization. A wildcard becomes the listed scopes that it
// covers. It visits no scope twice, and allocates nothing.
func (c *Catalog) EachListed(scopes []string, visit func(scope string)) {
	for _, scope := range scopes {
		if c.Lists(scope) && !c.ForeignScope(scope) {
			visit(scope)
		}
	}
	for _, listed := range c.selfService {
		if state.ScopeAllows(scopes, listed) && !slices.Contains(scopes, listed) && !c.ForeignScope(listed) {
			visit(listed)
		}
	}
}

// CountedScopes returns the scopes that applications get for a credential that has these scopes. If selfService is true, the
// result is that of [Catalog.EachListed], and is not nil.
func (c *Catalog) CountedScopes(selfService bool, scopes []string) []string {
	if !selfService {
		return scopes
	}
	counted := []string{}
	c.EachListed(scopes, func(scope string) { counted = append(counted, scope) })
	return counted
}

// OwnScope reports whether a scope belongs to Sluice's own API.
func (c *Catalog) OwnScope(scope string) bool {
	return slices.Contains(builtInResources, resourceOf(scope)) && !c.Shadowed(scope)
}

// Ungrantable returns those of scopes that a key of a self-service organization cannot be given.
func (c *Catalog) Ungrantable(scopes []string) (refused []string) {
	for _, scope := range scopes {
		if c.selfService != nil && scope != "*" && !c.OwnScope(scope) && !c.Lists(scope) {
			refused = append(refused, scope)
		}
	}
	return refused
}

// selfServiceNote says which scopes and which owner count for a credential of org. It returns "" unless the list decides them.
func (c *Catalog) selfServiceNote(org *state.Organization, scopes []string) string {
	if org == nil || !c.IsSelfService(org) {
		return ""
	}
	counted := "no scope counts"
	if list := c.CountedScopes(true, scopes); len(list) > 0 {
		counted = "only these scopes count: " + strings.Join(list, " ")
	}
	return "scopes.self_service applies, because the organization is not a seller. The owner that counts is " + org.ID + ". At routes, " + counted
}

// GuardedRoutes returns the sorted names of the routes that have a rule with scopes which a member with this role passes in a session
// for org.
func (set *Settings) GuardedRoutes(role string, org *state.Organization) (names []string) {
	payer := set.MemberPayer("user", org)
	holder := Holder{Plan: payer.Plan(), Role: role, SelfService: payer.selfService}
	for _, r := range set.Routes() {
		passes := false
		r.EachRule(func(_ []string, rule *route.Rule) {
			if len(rule.Scopes) > 0 && !rule.Anonymous && set.admits(&holder, rule) {
				passes = true
			}
		})
		if passes {
			names = append(names, r.Name)
		}
	}
	slices.Sort(names)
	return names
}

// RuleNeeds reports whether a rule asks for a scope that this one gives.
func (set *Settings) RuleNeeds(scope string) bool {
	gives := func(need string) bool { return state.ScopeAllows([]string{scope}, need) }
	return slices.ContainsFunc(set.Routes(), func(r *route.CompiledRoute) bool { return slices.ContainsFunc(r.Scopes(), gives) })
}

// CountsByOwner reports whether a policy counts by owner.
func (set *Settings) CountsByOwner() bool {
	return slices.ContainsFunc(set.policies.configured, func(p *Limit) bool { return slices.Contains(p.by, ByOwner) })
}

// WithSelfServiceOf returns a copy of set with the list of other. The copy is for comparisons, and must not be put into force.
func (set *Settings) WithSelfServiceOf(other *Settings) *Settings {
	copied, catalog := *set, *set.Catalog
	catalog.selfService, catalog.selfServiceSetting = other.selfService, other.selfServiceSetting
	copied.Catalog = &catalog
	return &copied
}
