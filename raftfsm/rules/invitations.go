package rules

import (
	"slices"
	"strings"

	"sluice/raftfsm/batch"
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

func invite(b *batch.Batch, c state.Invite) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	i := c.Invitation
	invitee, byAddress := i.Invitee(), i.Email != ""
	if !batch.ValidID(i.OrganizationID) || !batch.ValidID(invitee) || !validRole(i.Role) {
		return batch.Refuse(state.CodeInvalid)
	}
	if byAddress {
		if i.UserID != "" || !validName(i.Email) {
			return batch.Refuse(state.CodeInvalid)
		}
		i.CreatedAt = b.At.Time // it is compared with tombstones, which have the log's time
	}
	org, old := liveOrg(b, i.OrganizationID), openInvitation(b, i.OrganizationID, invitee)
	switch {
	case org == nil:
		return batch.Refuse(state.CodeNotFound)
	case !mayInvite(b, i.By, &i), old != nil && !mayInvite(b, i.By, old):
		return batch.Refuse(state.CodeForbidden)
	case !byAddress && activeUser(b, i.UserID) == nil:
		return batch.Refuse(state.CodeNotFound)
	case !byAddress && membership(b, org.ID, i.UserID) != nil:
		return batch.Refuse(state.CodeAlreadyMember)
	case org.Personal && i.Role == state.RoleOwner:
		return batch.Refuse(state.CodePersonalOrganization)
	}
	pruneInvitations(b, invitationStep)
	dropInvitation(b, org.ID, invitee)
	if isFull(b, org.ID) || !makeRoomToInvite(b, org.ID) {
		return batch.Refuse(state.CodeMembershipLimit)
	}
	if sender := senderOf(b, &i); sender != nil {
		i.PasswordVersion = sender.PasswordVersion
	}
	b.Store(record.Invitation.Pair(org.ID, invitee), i)
	b.Put(record.UserInvitation.Pair(invitee, org.ID), nil)
	b.Put(invitationEnd(&i), nil)
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func acceptInvitation(b *batch.Batch, c state.AcceptInvitation) state.Result {
	org, user := c.Membership.OrganizationID, c.Membership.UserID
	invitees := inviteesOf(b, user)
	invitee := user
	if c.ByAddress {
		if len(invitees) < 2 {
			return batch.Refuse(state.CodeNotFound)
		}
		invitee = invitees[1]
	}
	i := openInvitation(b, org, invitee)
	switch {
	case i == nil:
		return batch.Refuse(state.CodeNotFound)
	case batch.LoadOrZero[state.Organization](b, record.Org.Key(org)).DisabledAt != 0: // even if an operator has sent the invitation
		return batch.Refuse(state.CodeForbidden)
	case i.Role != c.Membership.Role:
		return batch.Refuse(state.CodeConflict)
	// Adding or removing a member cannot end the invitation for that user's address: the organization would learn whose address it is.
	case c.ByAddress && endingOf(b, record.Member.Pair(org, user)).At > i.CreatedAt:
		return batch.Refuse(state.CodeForbidden)
	}
	for _, id := range invitees {
		dropInvitation(b, org, id)
	}
	if b.Level() >= keptInvitationsLevel {
		c.Membership.InvitedEmail = i.Email
	}
	return addMember(b, state.AddMember{Membership: c.Membership, Actor: i.By, Audit: c.Audit})
}

// inviteesOf returns [state.User.Invitees], or nil for an unknown user.
func inviteesOf(b *batch.Batch, id string) []string {
	user := batch.Load[state.User](b, record.User.Key(id))
	if user == nil {
		return nil
	}
	return user.Invitees()
}

func endInvitation(b *batch.Batch, c state.EndInvitation) state.Result {
	i := openInvitation(b, c.OrganizationID, c.UserID)
	switch {
	case i == nil:
		return batch.Refuse(state.CodeNotFound)
	case !slices.Contains(inviteesOf(b, c.Actor.UserID), c.UserID) && !mayInvite(b, c.Actor, i):
		return batch.Refuse(state.CodeForbidden)
	}
	dropInvitation(b, i.OrganizationID, c.UserID)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

func mayInvite(b *batch.Batch, actor state.Actor, i *state.Invitation) bool {
	grants, ok := mayAct(b, actor, i.OrganizationID)
	return ok && mayGive(b, actor, grants, i.OrganizationID, i.Role)
}

// openInvitation loads an invitation that can still be answered.
func openInvitation(b *batch.Batch, org, user string) *state.Invitation {
	if !batch.ValidID(org) || !batch.ValidID(user) {
		return nil
	}
	i := batch.Load[state.Invitation](b, record.Invitation.Pair(org, user))
	if i == nil || !i.Open(senderOf(b, i), b.At.Time) {
		return nil
	}
	return i
}

// senderOf loads the user who sent an invitation. It returns nil for a key or an operator.
func senderOf(b *batch.Batch, i *state.Invitation) *state.User {
	return batch.Load[state.User](b, record.User.Key(i.By.UserID))
}

func invitationsTo(b *batch.Batch, org string) []batch.Record {
	prefix := record.Invitation.Pair(org, "")
	return b.Scan(prefix, prefix, maxInvitations)
}

// makeRoomToInvite reports whether an organization can have one more invitation. If it is full, the invitations that have ended go.
func makeRoomToInvite(b *batch.Batch, org string) bool {
	if len(invitationsTo(b, org)) < maxInvitations {
		return true
	}
	if b.Level() < endingInvitationsLevel {
		return false
	}
	ended := findInvitations(b, org, func(i *state.Invitation) bool { return !i.Open(senderOf(b, i), b.At.Time) })
	for _, i := range ended {
		dropInvitation(b, org, i.Invitee())
	}
	return len(ended) > 0
}

// endInvitationsOfKey ends the invitations that a key has sent. Its secret is replaced, and may have been a thief's.
func endInvitationsOfKey(b *batch.Batch, key *state.APIKey) {
	if b.Level() < endingInvitationsLevel {
		return
	}
	ofKey := func(i *state.Invitation) bool { return i.By.KeyID == key.ID && !i.KeyRotated }
	for _, i := range findInvitations(b, key.OrganizationID, ofKey) {
		if b.Level() < keptInvitationsLevel {
			dropInvitation(b, i.OrganizationID, i.Invitee())
			continue
		}
		// Without its scopes the record shrinks, so a thief's invitations cannot make the rotation fail for lack of room.
		i.KeyRotated, i.By.Scopes = true, nil
		b.Store(record.Invitation.Pair(i.OrganizationID, i.Invitee()), i)
	}
}

// findInvitations returns an organization's invitations that match.
func findInvitations(b *batch.Batch, org string, match func(*state.Invitation) bool) (found []*state.Invitation) {
	for _, r := range invitationsTo(b, org) {
		i := batch.Load[state.Invitation](b, r.Key)
		if i != nil && match(i) {
			found = append(found, i)
		}
	}
	return found
}

func invitationEnd(i *state.Invitation) []byte {
	return record.InvitationEnd.Timed(i.ExpiresAt, i.OrganizationID+"\x00"+i.Invitee())
}

// dropInvitation removes an invitation with its index entries, if it exists.
func dropInvitation(b *batch.Batch, org, user string) {
	key := record.Invitation.Pair(org, user)
	if i := batch.Load[state.Invitation](b, key); i != nil {
		b.Delete(key)
		b.Delete(record.UserInvitation.Pair(user, org))
		b.Delete(invitationEnd(i))
	}
}

// pruneInvitations removes up to limit expired invitations and returns their number.
func pruneInvitations(b *batch.Batch, limit int) int {
	return batch.PruneByTime(b, record.InvitationEnd, b.At.Time, limit, func(_ int64, pair string) {
		org, user, _ := strings.Cut(pair, "\x00")
		dropInvitation(b, org, user)
	})
}
