package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/state"
)

// This file keeps one account from using up the bounds of another. Users can be made members and owners without being asked.

// moveToNewOwner makes an organization count for the owner who has just changed something in it, unless it counts for an owner already.
// It reports false if the command must be refused, because that owner has no room and would fill the other account's.
func moveToNewOwner(b *batch.Batch, command state.Command) bool {
	actor, id := storage.ChangeOf(b, command)
	if actor.UserID == "" || b.Level() < tenantsOfOrganizationsLevel {
		return true
	}
	org := liveOrg(b, id)
	if org == nil || !isNewOwner(b, org, actor.UserID) {
		return true
	}
	if !storage.Move(b, org, actor.UserID, smallRoom) {
		return storage.WorksWhenFull(command)
	}
	touchPlan(b, id) // the same credentials hold the tenant
	return true
}

// isNewOwner reports whether a user owns an organization that counts for an account which does not own it.
func isNewOwner(b *batch.Batch, org *state.Organization, user string) bool {
	if org.Tenant() == user || org.Tenant() == org.ID {
		return false
	}
	owner := []string{state.RoleOwner}
	return hasRole(b, org.ID, user, owner) && !hasRole(b, org.ID, org.Tenant(), owner)
}

func orgOfKey(b *batch.Batch, id string) string {
	return batch.LoadOrZero[state.APIKey](b, record.APIKey.Key(id)).OrganizationID
}

// addMemberUnasked is addMember for a user who has accepted no invitation.
func addMemberUnasked(b *batch.Batch, c state.AddMember) state.Result {
	result := addMember(b, c)
	added := result.Refused == "" && result.Replay == nil
	if !added || c.Actor.Operator || b.Level() < tenantsOfOrganizationsLevel {
		return result
	}
	if !mayImpose(b, liveOrg(b, c.Membership.OrganizationID), c.Membership.UserID) {
		return batch.Refuse(state.CodeMembershipLimit)
	}
	return result
}

// mayImpose reports whether an organization may take one of a user's memberships without asking. Its account gets half of the places
// that other accounts leave free. It does not matter whether the membership is already stored.
func mayImpose(b *batch.Batch, org *state.Organization, user string) bool {
	ids := membershipsOf(b, user)
	if org.Tenant() == user || len(ids) < maxMemberships/2 {
		return true
	}
	taken, free := 0, maxMemberships
	for _, id := range ids {
		if id == org.ID {
			continue
		}
		free--
		if other := liveOrg(b, id); other != nil && other.Tenant() == org.Tenant() {
			taken++
		}
	}
	return taken < free
}
