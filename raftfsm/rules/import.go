package rules

import (
	"bytes"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxImportRows bounds the rows of one command; the size of a command does so earlier for all but the smallest.
const maxImportRows = 512

// importAccounts looks at each row by itself. It never scans: a scan looks at all that the batch has changed.
func importAccounts(b *batch.Batch, c state.ImportAccounts) state.Result {
	if len(c.Rows) == 0 || len(c.Rows) > maxImportRows {
		return batch.Refuse(state.CodeInvalid)
	}
	rows := make([]byte, len(c.Rows))
	count := 0
	for i := range c.Rows {
		row := &c.Rows[i]
		switch {
		case row.User != nil && row.Key == nil && row.Organization != nil:
			rows[i] = importUser(b, row)
		case row.Key != nil && row.User == nil && row.Organization == nil:
			rows[i] = importKey(b, row)
		default:
			rows[i] = state.RowInvalid
		}
		if rows[i] == state.RowDone {
			count++
		}
	}
	return state.Result{Count: count, Rows: string(rows)}
}

func importUser(b *batch.Batch, row *state.ImportRow) byte {
	user, org := row.User, row.Organization
	validEmail := validName(user.Email) || (user.Email == "" && !user.EmailVerified && b.Level() >= importsWithoutEmailLevel)
	if !batch.ValidID(user.ID) || !validName(user.Username) || !validEmail || len(user.PasswordHash) > maxName || user.DeletedAt != 0 ||
		!batch.ValidID(org.ID) || user.PersonalOrg != org.ID || !org.Personal || len(org.Name) > maxName || org.DeletedAt != 0 {
		return state.RowInvalid
	}
	if id := b.Get(record.UserName.Key(user.Username)); id != nil {
		if row.Matches(batch.Load[state.User](b, record.User.Key(string(id)))) {
			return state.RowExists
		}
		return state.RowUsernameTaken
	}
	switch {
	case b.Has(record.PastNameKey(user.Username)):
		return state.RowUsernameTaken
	case !emailAvailable(b, user.Email, row.Take):
		return state.RowEmailTaken
	case b.Has(record.User.Key(user.ID)), b.Has(record.Org.Key(org.ID)):
		return state.RowConflict
	}
	owned := *org
	owned.CreatedBy = user.ID
	takeEmail(b, user.Email, row.Take)
	addUser(b, *user, owned, state.UnclaimedImported)
	return state.RowDone
}

func importKey(b *batch.Batch, row *state.ImportRow) byte {
	key, owner := *row.Key, row.Owner
	if !batch.ValidID(key.ID) || len(key.Hash) != record.HashSize || len(key.PreviousHash) != 0 || !validName(key.Name) || len(key.Prefix) > maxName ||
		!validScopes(key.Scopes) || !validKeyFields(&key) || key.RevokedAt != 0 || key.CreatedBy != "" || (key.OrganizationID == "") == (owner == "") {
		return state.RowInvalid
	}
	if owner != "" {
		if !validName(owner) {
			return state.RowInvalid
		}
		id := b.Get(record.UserName.Key(owner))
		if id == nil {
			return state.RowNoOwner
		}
		user := batch.Load[state.User](b, record.User.Key(string(id)))
		if user == nil || user.DeletedAt != 0 {
			return state.RowNoOwner
		}
		if row.Skips(user) {
			return state.RowLockedOwner
		}
		// Which lives as long as the account does: no need to look at it.
		key.OrganizationID, key.CreatedBy = user.PersonalOrg, user.ID
	} else if !batch.ValidID(key.OrganizationID) {
		return state.RowInvalid
	} else if org := liveOrg(b, key.OrganizationID); org == nil {
		return state.RowNoOwner
	} else if b.Level() < state.RecoveryLevel || org.Personal && key.Owner == "" {
		key.CreatedBy = org.CreatedBy
	} else {
		key.CreatedBy = state.ByOperator
	}
	if id := b.Get(record.KeyHash.Key(string(key.Hash))); id != nil {
		old := batch.Load[state.APIKey](b, record.APIKey.Key(string(id)))
		if old != nil && old.OrganizationID == key.OrganizationID && old.RevokedAt == 0 && bytes.Equal(old.Hash, key.Hash) {
			return state.RowExists
		}
		// A key that was revoked here must not come back by a repeated import.
		return state.RowKeyTaken
	}
	if b.Has(record.APIKey.Key(key.ID)) || !openOwner(b, &key) {
		return state.RowConflict
	}
	decideFields(b, &key)
	key.RateCapped = key.RateCapped && !row.Uncapped
	PutKey(b, &key)
	return state.RowDone
}

func claimNames(b *batch.Batch, c state.ClaimNames) state.Result {
	invalid := func(change state.NameClaim) bool { return !validName(change.Username) || len(change.Address) > maxName }
	if len(c.Changes) == 0 || len(c.Changes) > maxImportRows || slices.ContainsFunc(c.Changes, invalid) {
		return batch.Refuse(state.CodeInvalid)
	}
	for _, change := range c.Changes {
		key := record.NameClaimsKey(change.Username)
		if claims := batch.LoadOrZero[state.NameClaims](b, key).After(change); len(claims.Addresses) > 0 {
			b.Store(key, claims)
		} else {
			b.Delete(key)
		}
	}
	return state.Result{}
}

func replacePassword(b *batch.Batch, c state.ReplacePassword) state.Result {
	user := activeUser(b, c.UserID)
	if user == nil || user.PasswordHash != c.OldHash || c.OldHash == "" {
		return batch.Refuse(state.CodeConflict)
	}
	if c.NewHash == "" || len(c.NewHash) > maxName {
		return batch.Refuse(state.CodeInvalid)
	}
	if user.RehashedFrom == "" && b.Level() >= state.RecoveryLevel {
		user.RehashedFrom = state.HashDigest(c.OldHash)
	}
	user.PasswordHash = c.NewHash
	b.Store(record.User.Key(user.ID), user)
	return state.Result{}
}
