package consequence

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// This file compares the plans, overrides and billing days of owners and organizations.

// ownerState is what there is of an owner.
type ownerState struct {
	record *state.Owner // nil if it has none, or is deleted
	keys   int          // 0, 1, or 2 for more
	// revokedKeys is true if it has only revoked keys, which can still be reinstated. The state lists no other revoked keys by their owner.
	revokedKeys bool
}

func (c *comparison) readOwner(org, id string) (o ownerState, ok bool) {
	record, err := c.from.Owner(org, id)
	if err != nil {
		return o, false
	}
	if record != nil && !record.Deleted() {
		o.record = record
	}
	keys, err := c.from.KeysOfOwner(org, id, "", 2)
	o.keys = len(keys)
	if o.keys == 0 && err == nil {
		o.revokedKeys, err = c.from.HasUndoableKeys(org, id)
	}
	return o, err == nil
}

// nameOf returns what commands take for an organization. It is never a name that a user has chosen.
func nameOf(org *state.Organization) string {
	if org.ID == state.DefaultOrgID {
		return state.DefaultOrgName
	}
	return org.ID
}

func (c *comparison) ofOwner(orgID, id string) func() {
	org := c.organization(orgID)
	if org == nil {
		return nil
	}
	before, ok := c.readOwner(orgID, id)
	if !ok {
		return nil
	}
	return func() {
		after, ok := c.readOwner(orgID, id)
		if !ok {
			return
		}
		switch {
		case before.keys == 0:
			c.warnOfNoKeys(org, id, before, after)
		case id == org.ID:
			c.warn(id, "only the keys that name this owner are affected: %s", toSuspend(id))
		}
		if after.record != nil {
			c.compareOwners(org, id, before.record, after.record)
		}
	}
}

func (c *comparison) warnOfNoKeys(org *state.Organization, id string, before, after ownerState) {
	where := "the organization " + nameOf(org)
	if org.Personal {
		where = "the personal organization " + org.ID
	}
	what, cure := "this owner has no keys in "+where, "if you meant a customer who has keys, check the id and the organization with `sluice owner list`"
	switch {
	case c.namesOrganization(org, id):
		what, cure = "this is the id of an organization, and no key in "+where+" names it as its owner", toSuspend(id)
	case before.revokedKeys:
		c.warn(id, "all keys of this owner in %s were already revoked, so no working key is affected", where)
		return
	case before.record == nil && after.record != nil:
		what = "this owner is new in " + where + ", and has no keys"
	}
	c.warn(id, "%s, so no key is affected: %s", what, cure)
}

// namesOrganization reports whether the id of an owner in org is that of an organization. Only operators learn that of other organizations.
func (c *comparison) namesOrganization(org *state.Organization, id string) bool {
	if id == org.ID || c.caller != nil || !web.PlainID(id) {
		return id == org.ID
	}
	other, _ := c.from.Organization(id) // an error only loses the hint
	return other != nil
}

func toSuspend(org string) string {
	return "to suspend the organization, an operator runs `sluice org disable " + org + "`, and `sluice org enable` undoes that"
}

func (c *comparison) compareOwners(org *state.Organization, id string, old, changed *state.Owner) {
	before, after := old.Terms(org), changed.Terms(org)
	c.compareOverrides(id, before.Overrides, after.Overrides, after.Plan != before.Plan)
	if after.Billing != before.Billing {
		c.warnOfLongPeriods(id, after.Billing)
	}
	was, is := policy.Account{Organization: org, Owner: old}, policy.Account{Organization: org, Owner: changed}
	c.compareTerms(id, id, was, is)
	source := c.newBasicLimit(before, after)
	if source == "" {
		return
	}
	keys, _ := c.from.KeysOfOwner(org.ID, id, "", maxReviewed)
	c.warnOfOwnLimits(id, source, org, keys, func(*state.APIKey) bool { return true })
	if after.Plan == before.Plan {
		return
	}
	if before.Plan != "" { // a new customer may get the refill first
		c.warnOfRefills(org.ID, id)
	}
	r := c.risks()
	r.Add(id, policy.UncountedWarning(c.set, policy.OwnersKeys, was, is))
	states, working := organization.NewKeyStates(c.from, c.now), 0
	for i := range keys {
		r.AddKey(keys[i].ID, &keys[i])
		if working < 2 && c.works(states, &keys[i]) {
			working++
		}
	}
	if working == 2 {
		r.Add(id, policy.UnsharedPlanWarning(c.set, after.Plan, policy.ByOwner))
	}
	c.warnOfRoutes(r)
}

func (c *comparison) warnOfLongPeriods(owner string, billing calendar.Billing) {
	for name, window := range c.set.OwnerCalendars() {
		if cycle := billing.Cycle(name, window); cycle.Until > cycle.Due {
			c.warn(owner, "the running period of %s now ends at %s instead of %s, and keeps its limit: make up for the extra days with --override and --until",
				c.set.PolicyName(name), web.FormatTime(cycle.Until*1000), web.FormatTime(cycle.Due*1000))
		}
	}
}

// compareOverrides names the overrides that a change has removed or replaced, and those that hide a new plan.
func (c *comparison) compareOverrides(id string, before, after state.Overrides, newPlan bool) {
	inForce := func(list state.Overrides) []state.Override {
		return slices.DeleteFunc(list.All(), func(o state.Override) bool { return o.ExpiresAt != 0 && o.ExpiresAt <= c.now.UnixMilli() })
	}
	var ended, kept []string
	current := inForce(after)
	for _, o := range inForce(before) {
		text := fmt.Sprintf("%s=%d", c.set.PolicyName(o.Policy), o.Limit)
		if o.ExpiresAt != 0 {
			text += " until " + web.FormatTime(o.ExpiresAt)
		}
		if !slices.Contains(current, o) {
			ended = append(ended, text)
		} else if newPlan {
			kept = append(kept, text)
		}
	}
	if ended != nil {
		c.warn(id, "these earlier overrides have ended, and will not return: %s", strings.Join(ended, ", "))
	}
	if kept != nil {
		c.warn(id, "these overrides do not follow the plan, and still replace its limits: %s", strings.Join(kept, ", "))
	}
}

func (c *comparison) ofOrganization(id string) func() {
	before := c.organization(id)
	if before == nil {
		return nil
	}
	return func() {
		after := c.organization(id)
		if after == nil {
			return
		}
		c.compareOverrides(nameOf(after), before.Overrides, after.Overrides, after.Plan != before.Plan)
		if after.Seller != before.Seller {
			c.warnOfOwnersTerms(after)
			c.warnOfKeptKeys(before, after)
		}
		c.compareTerms(nameOf(after), "", policy.Account{Organization: before}, policy.Account{Organization: after})
		r := c.risks()
		was, is := state.OwnerTerms{Plan: before.Plan, Overrides: before.Overrides}, state.OwnerTerms{Plan: after.Plan, Overrides: after.Overrides}
		if source := c.newBasicLimit(was, is); source != "" {
			keys, _ := c.from.Keys(after.ID, "", maxReviewed)
			c.warnOfOwnLimits(nameOf(after), source, after, keys, func(k *state.APIKey) bool { return k.Owner == "" || r.hasNoPlan(after, k.Owner) })
		}
		if after.Plan != before.Plan {
			r.addPlan(before, after)
			if !after.Seller { // a seller's keys belong to many customers
				r.Add(after.ID, policy.UnsharedPlanWarning(c.set, after.Plan, policy.ByOrganization))
			}
			c.warnOfRoutes(r)
		}
	}
}

// warnOfOwnersTerms names the owners whose plans and overrides apply only while their organization is a seller.
func (c *comparison) warnOfOwnersTerms(org *state.Organization) {
	hasTerms := func(o *state.Owner) bool { return cmp.Or(o.Plan, string(o.Overrides)) != "" }
	owners, next, _ := c.from.Owners(org.ID, "", maxReviewed, maxReviewed, hasTerms)
	if len(owners) == 0 {
		return
	}
	ids := make([]string, len(owners))
	for i := range owners {
		ids[i] = owners[i].ID
	}
	what, who := "no longer apply", named(ids)
	if org.Seller {
		what = "apply again"
	}
	if next != "" {
		who = "at least " + who
	}
	c.warn(nameOf(org), "the plans and overrides of these owners %s: %s", what, who)
}
