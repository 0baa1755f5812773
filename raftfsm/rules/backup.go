package rules

import (
	"cmp"
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file brings users, organizations, members and owners back from a backup. backupkeys.go does that for keys.

// backupMembers is how many rows of members one entry takes, because each counts the memberships. It is part of the rules.
const backupMembers = 32

// rowUnfinished means that a row needs another entry. It is never part of a result.
const rowUnfinished byte = 0

func importBackup(b *batch.Batch, c state.ImportBackup) state.Result {
	if len(c.Rows) == 0 || len(c.Rows) > maxImportRows {
		return batch.Refuse(state.CodeInvalid)
	}
	var rows []byte
	members := 0
	for i := 0; i < len(c.Rows) && members < backupMembers && b.Written() <= ownerBytes; i++ {
		code := importBackupRow(b, &c.Rows[i])
		if code == rowUnfinished {
			break
		}
		if c.Rows[i].Member != nil {
			members++
		}
		rows = append(rows, code)
	}
	return state.Result{Rows: string(rows)}
}

func importBackupRow(b *batch.Batch, row *state.BackupRow) byte {
	switch {
	case row.User != nil && row.Organization != nil:
		return importBackupUser(b, row)
	case row.Organization != nil:
		return importBackupOrg(b, row.Organization, row.Named)
	case row.Member != nil:
		return importBackupMember(b, *row.Member)
	case row.Owner != nil:
		return importBackupOwner(b, *row.Owner, row.Named)
	case row.Key != nil:
		return importBackupKey(b, row)
	}
	return state.RowInvalid
}

func validBackupOrg(org *state.Organization) bool {
	short := len(org.Name) <= maxName && len(org.Plan) <= maxName && len(org.Metadata) <= maxMetadata && len(org.Overrides) <= maxOverrides
	return short && batch.ValidID(org.ID) && org.DeletedAt == 0
}

func validBackupUser(row *state.BackupRow) bool {
	user, org := row.User, row.Organization
	foreign := slices.ContainsFunc(row.Identities, func(i state.Identity) bool { return !validIdentity(i) || i.UserID != user.ID })
	short := len(user.Email) <= maxName && len(user.PasswordHash) <= maxName && len(row.Identities) <= record.MaxIdentities
	personal := validBackupOrg(org) && org.Personal && org.ID == user.PersonalOrg
	return batch.ValidID(user.ID) && validName(user.Username) && user.DeletedAt == 0 && short && personal && !foreign
}

func importBackupUser(b *batch.Batch, row *state.BackupRow) byte {
	if !validBackupUser(row) {
		return state.RowInvalid
	}
	user, at := *row.User, record.User.Key(row.User.ID)
	old := batch.Load[state.User](b, at)
	wasDeleted := old != nil || b.Has(record.PastNameKey(user.Username))
	switch {
	case old != nil && old.DeletedAt == 0:
		return state.RowExists
	case wasDeleted && !row.Named:
		return state.RowDeletedAlone
	case b.Has(record.UserName.Key(user.Username)):
		return state.RowUsernameTaken
	case old == nil && b.Has(record.Org.Key(user.PersonalOrg)), old != nil && old.PersonalOrg != user.PersonalOrg:
		return state.RowConflict
	case !reopenOrg(b, *row.Organization):
		return rowUnfinished
	}
	if old != nil {
		user.DisabledAt, user.KeepSellerKeys = old.DisabledAt, old.KeepSellerKeys
		user.KeysRevokedAt = max(old.KeysRevokedAt, user.KeysRevokedAt)
	}
	identities, restricted := keepValidWays(b, &user, row.Identities, row.Take)
	takeEmail(b, user.Email, row.Take)
	PutUser(b, &user)
	for _, i := range identities {
		PutIdentity(b, i)
	}
	PutMembership(b, &state.Membership{OrganizationID: user.PersonalOrg, UserID: user.ID, Role: state.RoleOwner, CreatedAt: row.Organization.CreatedAt})
	dropTombstone(b, record.Member.Pair(user.PersonalOrg, user.ID))
	dropTombstone(b, at)
	b.Touch(state.OnRecord(user.ID))
	b.Touch(state.OnAccount(user.ID))
	if restricted {
		return state.RowRestricted
	}
	return state.RowDone
}

// keepValidWays takes from a backup's user each way into the account that had ended before the deletion, or that another user has
// now. It returns the remaining identities. restricted is false if it has taken nothing but used recovery codes.
func keepValidWays(b *batch.Batch, user *state.User, all []state.Identity, take *state.EmailTransfer) (identities []state.Identity, restricted bool) {
	ending, before := endingOf(b, record.User.Key(user.ID)), *user
	valid := func(way string) bool { return ending.At == 0 || slices.Contains(ending.Digests, state.HashDigest(way)) }
	unclaimed := user.UnclaimedAs(len(all) > 0) != "" && valid(wayByClaim)

	// The state has forgotten a newer second factor. Without it, the first factor alone must not open the account.
	locked := !valid(wayByFactor(user.FactorAt)) && !valid(wayByFactor(0))
	if !valid(wayByFactor(user.FactorAt)) {
		user.FactorAt, user.SealedTOTP, user.TOTPStep, user.RecoveryHashes = 0, "", 0, ""
	}
	samePassword := valid(user.PasswordHash) || slices.Contains(ending.Digests, user.RehashedFrom)
	if locked || !samePassword {
		user.PasswordHash, user.RehashedFrom = "", ""
	}
	if !valid(wayByEmail(user.Email)) || !emailAvailable(b, user.Email, take) {
		user.Email, user.EmailVerified, user.EmailFromProvider = "", false, false
	}
	for _, i := range all {
		if !locked && valid(wayByIdentity(b, &i)) && !b.Has(record.IdentityKey(i.Provider, i.Subject)) {
			identities = append(identities, i)
		}
	}
	restricted = *user != before || len(identities) < len(all) || !samePassword

	if user.FactorAt != 0 {
		unused := slices.DeleteFunc(strings.Fields(user.RecoveryHashes), func(hash string) bool { return !valid(hash) })
		user.TOTPStep, user.RecoveryHashes = max(user.TOTPStep, ending.TOTPStep), strings.Join(unused, " ")
	}
	if !unclaimed && user.UnclaimedAs(len(identities) > 0) != "" {
		user.Unclaimed = state.UsedElsewhere
	}
	return identities, restricted
}

func importBackupOrg(b *batch.Batch, org *state.Organization, named bool) byte {
	switch {
	case !validBackupOrg(org) || org.Personal:
		return state.RowInvalid
	case liveOrg(b, org.ID) != nil:
		return state.RowExists
	case !named && endingOf(b, record.Org.Key(org.ID)).Alone:
		return state.RowDeletedAlone
	case !reopenOrg(b, *org):
		return rowUnfinished
	}
	return state.RowDone
}

// reopenOrg stores a backup's organization without members, owners or working keys. It reports false if it needs another entry.
func reopenOrg(b *batch.Batch, org state.Organization) (done bool) {
	at, saved := record.Org.Key(org.ID), org
	if old := batch.Load[state.Organization](b, at); old != nil {
		if !emptyDeletedOrg(b, old) {
			return false
		}
		saved = *old
		saved.DeletedAt, saved.Name = 0, cmp.Or(old.Name, org.Name)
		saved.DisabledAt = cmp.Or(old.DisabledAt, org.DisabledAt)
		saved.Seller = old.Seller || org.Seller // a seller has to stop being one before it can be deleted
		if !endingOf(b, at).Alone {             // the deletion of an account drops the overrides
			saved.Overrides = cmp.Or(old.Overrides, org.Overrides)
		}
	}
	saved.Keys, saved.Owners, saved.Metadata = 0, 0, ""
	b.Store(at, saved)
	putMetadata(b, org.ID, org.Metadata)
	dropTombstone(b, at)
	b.Delete(slices.Concat(record.AwaitingErasure, []byte(org.ID)))
	b.Delete(underErasure(org.ID))
	b.Touch(state.OnRecord(org.ID))
	return true
}

// emptyDeletedOrg ends some of what a deleted organization still has, and reports whether nothing is left. Only the deletion stops
// its keys, and they must not work again without their erased terms or their owners.
func emptyDeletedOrg(b *batch.Batch, org *state.Organization) (done bool) {
	prefix := record.OrgKey.Pair(org.ID, "")
	listed := b.Scan(prefix, prefix, ownerStep)
	for _, r := range listed {
		if b.Written() > ownerBytes {
			break
		}
		b.Delete(r.Key)
		if key := liveKey(b, string(r.Key[len(prefix):])); key != nil {
			markRevoked(b, key, org.DeletedAt, bindsIfDisabled(key), state.CauseOrganization)
			saveKey(b, key)
			buryKey(b, key, false)
		}
	}
	if len(listed) > 0 || dropOwners(b, org.ID) {
		return false
	}
	(&erasure{b: b}).invitations(org.ID)
	return true
}

func importBackupMember(b *batch.Batch, m state.Membership) byte {
	if !batch.ValidID(m.OrganizationID) || !batch.ValidID(m.UserID) || !validRole(m.Role) || len(m.InvitedEmail) > maxName {
		return state.RowInvalid
	}
	at := record.Member.Pair(m.OrganizationID, m.UserID)
	org, user, ending := liveOrg(b, m.OrganizationID), batch.Load[state.User](b, record.User.Key(m.UserID)), endingOf(b, at)
	m.Role = cmp.Or(ending.Role, m.Role)
	switch {
	case b.Has(at):
		return state.RowExists
	case ending.Alone:
		return state.RowDeletedAlone
	case org == nil || user == nil || user.DeletedAt != 0:
		return state.RowNoOwner
	case org.Personal && m.Role == state.RoleOwner, isFull(b, org.ID), len(membershipsOf(b, m.UserID)) >= maxMemberships:
		return state.RowConflict
	}
	PutMembership(b, &m)
	dropInvitation(b, m.OrganizationID, m.UserID)
	dropTombstone(b, at)
	b.Touch(state.OnAccount(m.UserID))
	return state.RowDone
}

func importBackupOwner(b *batch.Batch, o state.Owner, named bool) byte {
	long := len(o.Name) > maxName || len(o.Plan) > maxName || len(o.Metadata) > maxMetadata || len(o.Overrides) > maxOverrides
	if !batch.ValidID(o.OrganizationID) || !validOwner(o.ID) || o.Deleted() || o.Revoking || long {
		return state.RowInvalid
	}
	at := record.Owner.Pair(o.OrganizationID, o.ID)
	org, ending := liveOrg(b, o.OrganizationID), endingOf(b, at)
	old := cmp.Or(storedOwner(b, o.OrganizationID, o.ID), &state.Owner{OrganizationID: o.OrganizationID, ID: o.ID})
	switch {
	case org == nil:
		return state.RowNoOwner
	case old.Version != 0 && !old.Deleted():
		return state.RowExists
	case ending.Alone && !named:
		return state.RowDeletedAlone
	case old.Revoking, old.Version == 0 && org.Owners >= maxOrgOwners:
		return state.RowConflict
	}
	o.Disabled, o.Billing = o.Disabled || ending.Disabled, cmp.Or(old.Billing, o.Billing)
	putMetadata(b, record.OwnerID(o.OrganizationID, o.ID), o.Metadata)
	replaceOwner(b, old, &o)
	if o.Billing != old.Billing {
		reschedule(b, &o, nil)
	}
	dropTombstone(b, at)
	return state.RowDone
}
