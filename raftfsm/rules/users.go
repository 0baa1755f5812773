package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func deleteUser(b *batch.Batch, c state.DeleteUser) state.Result {
	user := batch.Load[state.User](b, record.User.Key(c.UserID))
	switch {
	case user == nil || user.DeletedAt != 0:
		return batch.Refuse(state.CodeNotFound)
	case c.Operator:
	case user.DisabledAt != 0:
		return batch.Refuse(state.CodeNotFound)
	case user.PasswordHash != c.PasswordHash:
		return batch.Refuse(state.CodeConflict)
	}
	at := max(c.At, 1)
	count, code := leaveAll(b, user, at, c.Operator)
	if code != "" {
		return batch.Refuse(code)
	}
	prefix := record.UserIdentity.Pair(user.ID, "")
	identities := b.Scan(prefix, prefix, record.MaxIdentities+1)
	if len(identities) > record.MaxIdentities {
		return batch.Refuse(state.CodeMembershipLimit)
	}
	buryUser(b, user)
	for _, r := range identities {
		// What follows the user's id is the key of the identity itself: provider 0 subject.
		b.Delete(record.Identity.Key(string(r.Key[len(prefix):])))
		b.Delete(r.Key)
	}
	b.Delete(record.UserName.Key(user.Username))
	if b.Level() >= pastNamesLevel {
		// Applications may know the person by this name. The next one who registers it would be the same to them.
		b.Put(record.PastNameKey(user.Username), nil)
	}
	b.Delete(record.UserEmail.Key(user.Email))
	endAll(b, user.ID, "", at, "account_deleted")
	// The id stays taken, and whatever refers to it finds that the account is gone; what was the person's does not stay.
	b.Store(record.User.Key(user.ID), state.User{
		ID: user.ID, CreatedAt: user.CreatedAt, DeletedAt: at, PersonalOrg: user.PersonalOrg, KeysRevokedAt: user.KeysRevokedAt,
		DisabledAt: user.DisabledAt, KeepSellerKeys: user.KeepSellerKeys,
	})
	b.Touch(state.OnRecord(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: count}
}

// leaveAll ends a user's memberships, and the organizations that the user owns alone. code is the refusal's, "" for
// none; count is the number of organizations ended.
func leaveAll(b *batch.Batch, user *state.User, at int64, byOperator bool) (count int, code string) {
	orgs := membershipsOf(b, user.ID)
	if len(orgs) > maxMemberships {
		return 0, state.CodeMembershipLimit
	}
	looks := 0
	for _, id := range orgs {
		own, org := membership(b, id, user.ID), liveOrg(b, id)
		if own == nil || org == nil {
			dropMembership(b, id, user.ID)
			continue
		}
		// Of others' organizations it matters only that there are others.
		limit := 2
		if own.Role == state.RoleOwner {
			limit = maxMembers
		}
		list := members(b, id, limit)
		if looks += len(list); looks > maxLooks {
			return 0, state.CodeMembershipLimit
		}
		dropMembership(b, id, user.ID)
		switch {
		case own.Role != state.RoleOwner && b.Level() >= lastingOrganizationsLevel: // the operators' organizations outlive their last member
		case len(list) == 1 && org.DisabledAt != 0 && !byOperator:
			return 0, state.CodeConflict
		case len(list) == 1, byOperator && org.Personal:
			if org.Personal {
				org.Name = "" // it was the user's own
			}
			if b.Level() >= smallerRecordsLevel { // those of hundreds of organizations would not fit into one transaction
				org.Overrides = ""
			}
			if code := endOrg(b, org, at, byOperator); code != "" {
				return 0, code
			}
			if count++; count > maxEnded {
				return 0, state.CodeMembershipLimit
			}
		case own.Role == state.RoleOwner && !otherOwner(b, list, user.ID):
			return 0, state.CodeLastOwner
		}
	}
	return count, ""
}

func setUserDisabled(b *batch.Batch, c state.SetUserDisabled) state.Result {
	user := batch.Load[state.User](b, record.User.Key(c.UserID))
	keep := c.Disabled && c.KeepSellerKeys
	switch {
	case user == nil, user.DeletedAt != 0 && user.DisabledAt == 0:
		return batch.Refuse(state.CodeNotFound)
	case c.Disabled == (user.DisabledAt != 0) && keep == user.KeepSellerKeys:
		return state.Result{}
	}
	user.KeepSellerKeys = keep
	switch {
	case !c.Disabled:
		user.DisabledAt = 0
	case user.DisabledAt == 0:
		user.DisabledAt = max(c.At, 1)
		// Enabled again, the user signs in again: what was issued before is not to come back.
		endAll(b, user.ID, "", user.DisabledAt, c.Reason)
	}
	b.Store(record.User.Key(user.ID), user)
	b.Touch(state.OnRecord(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}
