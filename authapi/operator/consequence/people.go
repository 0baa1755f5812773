package consequence

import (
	"slices"

	"sluice/authapi/account/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file compares memberships and invitations.

// maxListed is the number of members, and of invitations, that an organization can have.
const maxListed = 1000

// maxLeaversKeys is how many keys of a leaver a warning names to an operator. They fit into web.WarningWriter beside the other warnings.
const maxLeaversKeys = 30

func (c *comparison) ofMember(orgID, userID string) func() {
	org, err := organization.Read(c.from, orgID)
	if err != nil || org == nil || !c.manages(org) {
		return nil
	}
	seesRoutes := c.isWarnedOf(org)
	before, err := c.from.Membership(orgID, userID)
	if err != nil {
		return nil
	}
	return func() {
		after, err := c.from.Membership(orgID, userID)
		if err != nil {
			return
		}
		lostKeys := administers(before) && !administers(after)
		if lostKeys || after == nil {
			c.warnOfKeysOf(orgID, userID)
		}
		if lostKeys {
			c.warnOfInvitees(userID, "the invitations that the user has sent can no longer be accepted", c.invitationsFrom(userID, orgID),
				"that lasts only while the user is not an admin there, so end them with `sluice invitation withdraw`, or invite those people again")
		}
		if after != nil && seesRoutes {
			r := c.risks()
			r.addMember(org, after)
			r.addGuards(org, after)
			c.warnOfRoutes(r)
		}
	}
}

// warnOfKeysOf names the working keys that a user has created or rotated, and their descendants.
func (c *comparison) warnOfKeysOf(org, userID string) {
	var own, unlimited, descending []string
	states := organization.NewKeyStates(c.from, c.now)
	complete := c.searchLeaversKeys(org, func(k *state.APIKey) {
		makers, err := states.Makers(k)
		seen := organization.MayKnowSecret(k, userID, c.now)
		switch {
		case err != nil, !seen && makers.UserID != userID, !c.works(states, k):
		case !seen:
			descending = append(descending, k.ID)
		default:
			own = append(own, k.ID)
			if k.Owner == "" && k.Environment != state.EnvTest && slices.Contains(k.Scopes, "*") {
				unlimited = append(unlimited, k.ID)
			}
		}
	})
	if own != nil {
		list := named(own)
		if c.allKeys {
			list = web.NameSome(own, maxLeaversKeys)
		}
		c.warn(userID, "keys that the user has created or rotated still work: %s; give each a new secret with `sluice key rotate`", list)
	}
	if c.allKeys && len(own) > maxLeaversKeys {
		c.warn(userID, "the other keys have the user's id in created_by of `sluice key list --organization %s --limit 0 --output json`, "+
			"or in `sluice audit --event api_key.rotated`", org)
	}
	if unlimited != nil {
		c.warn(userID, "with the scope * of %s, the user can become an admin again", named(unlimited))
	}
	if descending != nil {
		c.warn(userID, "keys that descend from the user's keys still work: %s", named(descending))
	}
	if !complete {
		c.warn(userID, "further keys of the user may still work, because the organization has too many keys to read them all: "+
			"look for the user's id in created_by of `sluice key list --output json`, and in `sluice audit --event api_key.rotated`")
	}
}

// warnOfKeptKeys names the keys that work only while their organization is a seller, because they descend from users who have left.
func (c *comparison) warnOfKeptKeys(before, after *state.Organization) {
	var kept []string
	states := organization.NewKeyStates(c.from, c.now)
	c.searchLeaversKeys(after.ID, func(k *state.APIKey) {
		makers, err := states.Makers(k)
		if err == nil && makers.UserStops(before) != makers.UserStops(after) && k.State(c.now.UnixMilli()) == state.KeyEnabled {
			kept = append(kept, k.ID)
		}
	})
	switch {
	case kept == nil:
	case after.Seller:
		c.warn(nameOf(after), "keys that descend from users who have left work again: %s; rotate those whose secrets these users have seen", named(kept))
	default:
		c.warn(nameOf(after), "keys that descend from users who have left stop working: %s", named(kept))
	}
}

func (c *comparison) ofTransfer(org string) func() {
	if c.organization(org) == nil {
		return nil
	}
	before, _ := c.from.MembersOf(org, "", maxListed)
	return func() {
		var demoted []string
		for _, was := range before {
			if was.Role != state.RoleOwner {
				continue
			}
			if is, _ := c.from.Membership(org, was.UserID); is != nil && is.Role != was.Role {
				demoted = append(demoted, was.UserID)
			}
		}
		if demoted != nil {
			c.warn(org, "the previous owners are now admins: %s", named(demoted))
		}
	}
}

func (c *comparison) ofPassword(userID string) func() {
	if c.caller != nil {
		return nil
	}
	memberships, _ := c.from.MembershipsOf(userID)
	var organizations []string
	for i := range memberships {
		if administers(&memberships[i]) {
			organizations = append(organizations, memberships[i].OrganizationID)
		}
	}
	return c.ofInvitations(userID, "user", organizations...)
}

// ofInvitations compares the invitations from a sender, whose kind is "user" or "key".
func (c *comparison) ofInvitations(sender, kind string, organizations ...string) func() {
	before := c.invitationsFrom(sender, organizations...)
	return func() {
		user, _ := c.from.User(sender)
		ended := slices.DeleteFunc(before, func(was state.Invitation) bool {
			is, err := c.from.Invitation(was.OrganizationID, was.Invitee())
			return err != nil || (is != nil && is.Open(user, c.now.UnixMilli()))
		})
		c.warnOfInvitees(sender, "the invitations that the "+kind+" has sent have ended", ended, "invite those people again")
	}
}

// invitationsFrom returns the open invitations that a user or a key has sent.
func (c *comparison) invitationsFrom(sender string, organizations ...string) (open []state.Invitation) {
	user, _ := c.from.User(sender)
	for _, org := range organizations {
		if *c.left <= 0 {
			break
		}
		all, _ := c.from.InvitationsTo(org, "", maxListed)
		*c.left -= len(all)
		for _, i := range all {
			if (i.By.UserID == sender || i.By.KeyID == sender) && i.Open(user, c.now.UnixMilli()) {
				open = append(open, i)
			}
		}
	}
	return open
}

// warnOfInvitees names no e-mail address, because proxies may log a response's headers.
func (c *comparison) warnOfInvitees(sender, what string, invitations []state.Invitation, cure string) {
	if len(invitations) == 0 {
		return
	}
	var organizations []string
	for _, i := range invitations {
		organizations = append(organizations, i.OrganizationID)
	}
	c.warn(sender, "%s: %d in %s; %s", what, len(invitations), named(slices.Compact(organizations)), cure)
}
