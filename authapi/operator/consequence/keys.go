package consequence

import (
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy/advice"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

func (c *comparison) ofNewKey(k *state.APIKey) func() {
	org := c.organization(k.OrganizationID)
	if org == nil {
		return nil
	}
	return func() {
		after, _ := c.from.Key(k.ID)
		if after == nil {
			return
		}
		c.reviewKey(new(state.APIKey), after)
		if after.Inherits&state.SharesLimit == 0 { // otherwise the limit is not the caller's choice
			c.compareOwnLimits(org, &state.APIKey{ID: after.ID, OrganizationID: org.ID, Owner: after.Owner, Environment: after.Environment}, after)
		}
	}
}

// ofKey compares a change of a key. With review, it also calls reviewKey.
func (c *comparison) ofKey(id string, review bool) func() {
	before, _ := c.from.Key(id)
	if before == nil {
		return nil
	}
	org := c.organization(before.OrganizationID)
	if org == nil {
		return nil
	}
	descendants := c.readDescendants(before)
	return func() {
		after, _ := c.from.Key(id)
		if after == nil {
			return
		}
		if after.Owner != before.Owner {
			c.compareOwnerOfKey(org, before, after)
		}
		if after.RateLimit != 0 {
			c.compareCalendars(id, "limit", before.RateWindow, after.RateWindow)
		}
		if before.Inherits&state.SharesLimit != 0 && after.Inherits&state.SharesLimit == 0 {
			c.warn(id, "the key no longer shares the limit of %s, so the two limits add up", after.CreatedBy)
		}
		if after.RateLimit != before.RateLimit || after.RateWindow != before.RateWindow {
			c.compareOwnLimits(org, before, after)
		}
		c.compareDescendants(descendants, before, after)
		if review {
			c.reviewKey(before, after)
		}
	}
}

// ofSecret compares a rotation.
func (c *comparison) ofSecret(id string) func() {
	k, _ := c.from.Key(id)
	if k == nil || c.organization(k.OrganizationID) == nil {
		return nil
	}
	compareInvitations := c.ofInvitations(id, "key", k.OrganizationID)
	return func() {
		compareInvitations()
		c.warnOfSurvivors(k) // only now, because nothing may delay replacing a leaked secret
	}
}

// reviewKey names the likely mistakes in a key that was created or changed.
func (c *comparison) reviewKey(before, after *state.APIKey) {
	if warning := advice.ScopeWarning(after.Scopes, after.Owner, after.Environment); warning != "" {
		c.warn(after.ID, "%s", warning)
	}
	r := c.risks()
	r.AddKey(after.ID, after)
	c.warnOfRoutes(r)

	var copied, flags []string
	hadExpiry, hadNetworks := managesKeys(before) && before.ExpiresAt != 0, managesKeys(before) && before.Networks != ""
	if after.ExpiresAt != 0 && !hadExpiry {
		copied, flags = append(copied, "expiry ("+web.FormatTime(after.ExpiresAt)+")"), append(flags, "expires")
	}
	if after.Networks != "" && !hadNetworks {
		copied, flags = append(copied, "networks"), append(flags, "network")
	}
	if managesKeys(after) && copied != nil {
		c.warn(after.ID, "each key that this key creates gets a copy of its %s, and keeps that if you change this key later: "+
			"if those keys are for customers, first run `sluice key update %s --clear %s`", strings.Join(copied, " and "), after.ID, strings.Join(flags, ","))
	}
}

func managesKeys(k *state.APIKey) bool { return state.ScopeAllows(k.Scopes, scopeManageKeys) }

func (c *comparison) compareOwnerOfKey(org *state.Organization, before, after *state.APIKey) {
	if after.Owner != "" {
		if o, ok := c.readOwner(org.ID, after.Owner); ok && o.record == nil && o.keys == 1 {
			c.warn(after.ID, "the owner %s is new in %s, and has only this key: if you meant another, see `sluice owner list %[2]s`", after.Owner, nameOf(org))
		}
		return
	}
	// An owner has confined these scopes to its own keys, or kept the key from using them.
	var widened []string
	for _, scope := range after.Scopes {
		if isManaging(scope) {
			widened = append(widened, scope)
		}
	}
	if widened != nil {
		c.warn(after.ID, "without an owner, the key acts for the whole organization with %s, also on other customers' keys, plans and data: "+
			"if %s still has the key, give it an owner again or remove those scopes", strings.Join(widened, " "), before.Owner)
	}
}

// isManaging reports whether a scope permits any operation in an organization.
func isManaging(scope string) bool {
	return slices.ContainsFunc(organization.Permissions(), func(p organization.Permission) bool {
		return p.Scope != "" && state.ScopeAllows([]string{scope}, p.Scope)
	})
}

// compareCalendars names the day and the time zone that a limit or a refill has lost.
func (c *comparison) compareCalendars(id, what string, before, after int64) {
	was, is := calendar.Window(before), calendar.Window(after)
	if !was.Valid() {
		return
	}
	lostDay := was.AnchorDay() != 0 && (!is.Valid() || is.AnchorDay() == 0)
	lostZone := was.TimeZone() != "" && (!is.Valid() || is.TimeZone() == "")
	switch {
	case lostDay && lostZone:
		c.warn(id, "the %s has lost its anchor day %d and its time zone %s", what, was.AnchorDay(), was.TimeZone())
	case lostDay:
		c.warn(id, "the %s has lost its anchor day %d", what, was.AnchorDay())
	case lostZone:
		c.warn(id, "the %s has lost its time zone %s", what, was.TimeZone())
	}
}
