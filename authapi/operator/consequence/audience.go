package consequence

import (
	"slices"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// This file decides who gets warnings. Some of them show which routes are free, so customers and strangers get none.
// They learn only which of their own keys and invitations a member has left behind.

const scopeManageKeys = "api-keys:manage"

// organization returns an organization if the caller gets the warnings about it, and otherwise nil.
func (c *comparison) organization(id string) *state.Organization {
	org, err := organization.Read(c.from, id)
	if err != nil || org == nil || !c.isWarnedOf(org) {
		return nil
	}
	return org
}

func (c *comparison) isWarnedOf(org *state.Organization) bool {
	if !c.manages(org) {
		return false
	}
	// A seller's admin who forgets to name the seller changes the personal organization, and needs a warning most.
	return c.caller == nil || org.Seller || (c.caller.UserID != "" && c.administersSeller(c.caller.UserID))
}

// manages reports whether the caller manages all keys of an organization.
func (c *comparison) manages(org *state.Organization) bool {
	p := c.caller
	switch {
	case p == nil:
		return true
	case p.Method == credential.MethodAPIKey: // a backend
		return p.Owner == "" && !p.IsTest() && state.ScopeAllows(p.Scopes, scopeManageKeys) && p.OrganizationID == org.ID
	case p.UserID == "":
		return false
	}
	m, err := c.from.Membership(org.ID, p.UserID)
	return err == nil && administers(m)
}

func (c *comparison) administersSeller(userID string) bool {
	memberships, _ := c.from.MembershipsOf(userID)
	return slices.ContainsFunc(memberships, func(m state.Membership) bool {
		if !administers(&m) {
			return false
		}
		org, _ := c.from.Organization(m.OrganizationID)
		return org != nil && org.Seller && org.DeletedAt == 0
	})
}

// administers reports whether m, which may be nil, is that of an owner or an admin.
func administers(m *state.Membership) bool {
	return m != nil && slices.Contains(policy.RolesAdmin, m.Role)
}

// warnOfRoutes sends the warnings that name routes. A key gets none, because a backend may pass a response on to its customer.
func (c *comparison) warnOfRoutes(r *Risks) {
	if c.caller != nil && c.caller.Method == credential.MethodAPIKey {
		return
	}
	for _, warning := range r.Warnings() {
		c.send(warning)
	}
}
