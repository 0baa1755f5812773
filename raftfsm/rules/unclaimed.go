package rules

import (
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func unclaimedAs(b *batch.Batch, user *state.User) string {
	prefix := record.UserIdentity.Pair(user.ID, "")
	return user.UnclaimedAs(len(b.Scan(prefix, prefix, 1)) > 0)
}

// unclaimedAfter returns User.Unclaimed for a user who is about to get a new password. Call it before any identity is unlinked.
func unclaimedAfter(b *batch.Batch, user *state.User, newHash string) string {
	if b.Level() < unclaimedAccountsLevel || !strings.HasPrefix(newHash, state.OneTimePrefix) {
		return ""
	}
	return unclaimedAs(b, user)
}

func claimAccount(b *batch.Batch, c state.ClaimAccount) state.Result {
	if !validIdentity(c.Identity) || len(c.NewHash) > maxName {
		return batch.Refuse(state.CodeInvalid)
	}
	user := activeUser(b, c.Identity.UserID)
	if user == nil || user.PasswordHash != c.OldHash {
		return batch.Refuse(state.CodeNotFound)
	}
	proved := strings.HasPrefix(c.OldHash, state.OneTimePrefix)
	if c.ByEmail {
		proved = user.Email != "" && user.Email == c.Identity.Email && unclaimedAs(b, user) != ""
	}
	if !proved {
		return batch.Refuse(state.CodeNotFound)
	}
	user.PasswordHash = c.NewHash
	user.Unclaimed = ""
	b.Store(record.User.Key(user.ID), user)
	return addIdentity(b, c.Identity, c.Audit)
}
