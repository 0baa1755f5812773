package rules

import (
	"strings"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// A user's invitations have no bound, because strangers could fill it. So one entry cannot remove them with the account. All
// invitations go when they expire, and readers skip those of deleted users and organizations.
const (
	maxInvitations       = 1000 // of one organization
	maxPrunedInvitations = 100  // by one Prune
	invitationStep       = 4    // expired ones that each Invite removes: more than it adds
)

func invite(b *Batch, c state.Invite) state.Result {
	if result, ok := replayed(b, c.Idempotency); ok {
		return result
	}
	i := c.Invitation
	if !validID(i.OrganizationID) || !validID(i.UserID) || !validRole(i.Role) {
		return refuse(state.CodeInvalid)
	}
	org, old := liveOrg(b, i.OrganizationID), openInvitation(b, i.OrganizationID, i.UserID)
	switch {
	case org == nil:
		return refuse(state.CodeNotFound)
	case !mayInvite(b, i.By, &i), old != nil && !mayInvite(b, i.By, old):
		return refuse(state.CodeForbidden)
	case activeUser(b, i.UserID) == nil:
		return refuse(state.CodeNotFound)
	case membership(b, org.ID, i.UserID) != nil:
		return refuse(state.CodeAlreadyMember)
	case org.Personal && i.Role == state.RoleOwner:
		return refuse(state.CodePersonalOrganization)
	}
	pruneInvitations(b, invitationStep)
	dropInvitation(b, org.ID, i.UserID)
	if prefix := record.Invitation.Pair(org.ID, ""); isFull(b, org.ID) || len(b.scan(prefix, prefix, maxInvitations)) >= maxInvitations {
		return refuse(state.CodeMembershipLimit)
	}
	b.store(record.Invitation.Pair(org.ID, i.UserID), i)
	b.put(record.UserInvitation.Pair(i.UserID, org.ID), nil)
	b.put(invitationEnd(&i), nil)
	audit(b, c.Audit)
	rememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func acceptInvitation(b *Batch, c state.AcceptInvitation) state.Result {
	i := openInvitation(b, c.Membership.OrganizationID, c.Membership.UserID)
	switch {
	case i == nil:
		return refuse(state.CodeNotFound)
	case i.Role != c.Membership.Role:
		return refuse(state.CodeConflict)
	}
	return addMember(b, state.AddMember{Membership: c.Membership, Actor: i.By, Audit: c.Audit})
}

func endInvitation(b *Batch, c state.EndInvitation) state.Result {
	i := openInvitation(b, c.OrganizationID, c.UserID)
	switch {
	case i == nil:
		return refuse(state.CodeNotFound)
	case c.Actor.UserID != i.UserID && !mayInvite(b, c.Actor, i):
		return refuse(state.CodeForbidden)
	}
	dropInvitation(b, i.OrganizationID, i.UserID)
	audit(b, c.Audit)
	return state.Result{}
}

func mayInvite(b *Batch, actor state.Actor, i *state.Invitation) bool {
	grants, ok := may(b, actor, i.OrganizationID)
	return ok && mayGive(b, actor, grants, i.OrganizationID, i.Role)
}

// openInvitation loads an invitation that has not expired.
func openInvitation(b *Batch, org, user string) *state.Invitation {
	if !validID(org) || !validID(user) {
		return nil
	}
	i := load[state.Invitation](b, record.Invitation.Pair(org, user))
	if i == nil || i.ExpiresAt <= b.at.Time {
		return nil
	}
	return i
}

func invitationEnd(i *state.Invitation) []byte {
	return record.InvitationEnd.Timed(i.ExpiresAt, i.OrganizationID+"\x00"+i.UserID)
}

// dropInvitation removes an invitation with its index entries, if it exists.
func dropInvitation(b *Batch, org, user string) {
	key := record.Invitation.Pair(org, user)
	if i := load[state.Invitation](b, key); i != nil {
		b.delete(key)
		b.delete(record.UserInvitation.Pair(user, org))
		b.delete(invitationEnd(i))
	}
}

// pruneInvitations removes up to limit expired invitations and returns their number.
func pruneInvitations(b *Batch, limit int) int {
	return pruneByTime(b, record.InvitationEnd, b.at.Time, limit, func(_ int64, pair string) {
		org, user, _ := strings.Cut(pair, "\x00")
		dropInvitation(b, org, user)
	})
}
