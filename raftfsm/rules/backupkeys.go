package rules

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file brings API keys back from a backup. In it, copied is the backup's copy of a key, and key is the stored record.

func validBackupKey(k *state.APIKey) bool {
	hashes := len(k.Hash) == record.HashSize && slices.Contains([]int{0, record.HashSize}, len(k.PreviousHash))
	short := len(k.Name) <= maxName && len(k.Prefix) <= maxName
	return batch.ValidID(k.ID) && batch.ValidID(k.OrganizationID) && hashes && short && validScopes(k.Scopes) && validKeyFields(k)
}

func importBackupKey(b *batch.Batch, row *state.BackupRow) byte {
	copied, cause := *row.Key, row.Cause
	if !validBackupKey(&copied) {
		return state.RowInvalid
	}
	at := record.APIKey.Key(copied.ID)
	key, ending := batch.Load[state.APIKey](b, at), endingOf(b, at)
	switch {
	case liveOrg(b, copied.OrganizationID) == nil:
		return state.RowNoOwner
	case key == nil:
		return addBackupKey(b, &copied)
	case key.OrganizationID != copied.OrganizationID:
		return state.RowConflict
	}
	stolen := cause == state.CauseSecret || cause == state.CauseRecovery
	if !stolen && copied.RevokedAt <= lastUndone(b, key) {
		copied.RevokedAt = 0 // the backup is from before the key was reinstated
	}
	replaced := copied.RotatedAt > key.RotatedAt
	final := copied.RevokedAt != 0 && !cause.Undoable() && cause != state.CauseMaker
	switch {
	case key.RevokedAt == 0:
		code := updateFromBackup(b, key, &copied, cause, final)
		if key.RevokedAt != 0 {
			takeRun(b, key, row)
		}
		return code
	case unendedKey(b, key.ID) != nil && cmp.Or(final, replaced): // a restore has made a revocation undoable again
		changeCause(b, key, state.CauseBackup)
		return state.RowUpdated
	case hasNewerRevocation(b, key, &copied, cause):
		key.RevokedAt = copied.RevokedAt
		saveKey(b, key)
		changeCause(b, key, cause)
		takeRun(b, key, row)
		b.Touch(state.OnRecord(key.ID))
		return state.RowUpdated
	case copied.RevokedAt != 0:
		keepTermsForHeirs(b, key, &copied)
		return state.RowExists
	case !ending.Revoked(key), revokedSinceDeletion(b, key):
		keepTermsForHeirs(b, key, &copied)
		return state.RowRevoked
	}
	ownerIsNamed := row.Named && slices.Contains([]string{copied.Owner, erasedOwner}, key.Owner)
	if ending.Alone && !ownerIsNamed {
		return state.RowDeletedAlone
	}
	// Keys of other owners may have ended with this one. They have no tombstones, so nothing has kept their terms or their leaks.
	if ending.Alone && key.Binds&state.BindsLife != 0 {
		if r := revocationOf(b, key); r == nil || r.Stopped > 0 {
			return state.RowRevoked
		}
	}
	return undeleteKey(b, key, &copied, ending)
}

// hasNewerRevocation reports whether both revocations can be undone, and the copy's is the later one. Undoing the stored one must then
// not bring the key back. Naming a key after its run leaves the time as it is. The result is false below level 9.
func hasNewerRevocation(b *batch.Batch, key, copied *state.APIKey, cause state.Cause) bool {
	if b.Level() < newerRevocationsLevel || !cause.Undoable() || unendedKey(b, key.ID) == nil {
		return false
	}
	named := copied.RevokedAt == key.RevokedAt && cause == state.CauseSingle && revocationOf(b, key).Cause == state.CauseAllKeys
	return named || copied.RevokedAt > key.RevokedAt
}

// takeRun gives a key the run of the row whose revocation it has taken.
func takeRun(b *batch.Batch, key *state.APIKey, row *state.BackupRow) {
	if b.Level() < revocationRunsLevel || row.Cause != state.CauseAllKeys {
		return
	}
	noteRun(b, key, row.Run)
	if row.Run != 0 {
		addRun(b, key.OrganizationID, row.Run)
	}
}

// lastUndone returns the time of the last revocation that was undone, among a key and its makers.
func lastUndone(b *batch.Batch, key *state.APIKey) (at int64) {
	for range 1 + state.MaxKeyChain {
		at = max(at, key.InterruptedAt)
		key = batch.Load[state.APIKey](b, record.APIKey.Key(key.CreatedBy))
		if key == nil {
			break
		}
	}
	return at
}

// undeleteKey takes only the erased fields from the backup. So the key has the secret and the switch that it had at its deletion.
func undeleteKey(b *batch.Batch, key, copied *state.APIKey, ending *record.Ending) byte {
	code := state.RowDone
	if !bytes.Equal(key.Hash, copied.Hash) { // whoever has deleted the key may also have rotated it
		key.DisabledBy, code = cmp.Or(key.DisabledBy, state.ByOrganization), state.RowNewerSecret
	}
	key.Metadata = state.Metadata(b.Get(record.Metadata.Key(key.ID)))
	if key.Name == "" {
		key.Name, key.Owner, key.Networks, key.Metadata = copied.Name, copied.Owner, copied.Networks, cmp.Or(key.Metadata, copied.Metadata)
		if len(key.Scopes) == 0 { // they are erased after state.TombstoneMillis, or at once below level 8
			key.Scopes, key.OwnScopes = copied.Scopes, copied.OwnScopes
		}
		if len(ending.Digests) > 0 && ending.Digests[0] != termsDigest(key) {
			key.DisabledBy, code = cmp.Or(key.DisabledBy, state.ByOrganization), state.RowRestricted
		}
	}
	if !admitOwner(b, key) {
		return state.RowConflict
	}
	if ending.Alone { // a backup of the organization may have this revocation
		key.InterruptedAt = key.RevokedAt
	}
	if key.SuspensionID != "" { // it may be a maker's
		renewSuspensionID(b, key)
	}
	key.RevokedAt = 0
	key.Binds &^= state.BindsLife
	var stopped int64
	if r := revocationOf(b, key); r != nil {
		stopped = r.Stopped
	}
	dropRevocation(b, key)
	key.Made += stopped
	putWorkingKey(b, key, stopped)
	dropTombstone(b, record.APIKey.Key(key.ID))
	if endedWithMaker(b, key) {
		return state.RowRevoked
	}
	return code
}

// keepTermsForHeirs gives a key that stays revoked its erased owner and metadata again, because the keys that it has made may follow
// them. state.PruneEnded erases the metadata if none does.
func keepTermsForHeirs(b *batch.Batch, key, copied *state.APIKey) {
	if key.Owner != erasedOwner {
		return
	}
	key.Owner, key.HasMetadata = copied.Owner, copied.Metadata != ""
	putMetadata(b, key.ID, copied.Metadata)
	saveKey(b, key)
	b.Touch(state.OnRecord(key.ID))
}

// addBackupKey stores a key of which the state knows nothing. It stores a revoked one too, because its descendants depend on it.
func addBackupKey(b *batch.Batch, copied *state.APIKey) byte {
	copied.Made = 0 // its descendants count themselves in
	switch {
	case hashTaken(b, copied):
		return state.RowKeyTaken
	case strings.HasPrefix(copied.CreatedBy, "key_") && !b.Has(record.APIKey.Key(copied.CreatedBy)): // it would escape its maker's bounds
		return state.RowNoOwner
	case copied.RevokedAt != 0:
		putKeyWithHashes(b, copied)
		unindexOwner(b, copied)
		b.Delete(record.OrgKey.Pair(copied.OrganizationID, copied.ID))
		return state.RowExists
	case !admitOwner(b, copied):
		return state.RowConflict
	}
	putWorkingKey(b, copied, 0)
	if endedWithMaker(b, copied) {
		return state.RowRevoked
	}
	return state.RowDone
}

// updateFromBackup applies to a live key what a whole restore of an older backup has undone. final is true if the
// copy's revocation could not have been undone, even with its maker's.
func updateFromBackup(b *batch.Batch, key, copied *state.APIKey, cause state.Cause, final bool) byte {
	newer := copied.LastChange() > key.LastChange()
	graceEnded := bytes.Equal(key.Hash, copied.Hash) && copied.PreviousUntil < key.PreviousUntil
	if !cause.Undoable() {
		cause = state.CauseBackup
	}
	switch {
	case copied.RevokedAt != 0 && !final && endedWithMaker(b, key):
		return state.RowExists
	case copied.RevokedAt != 0:
		binds := cmp.Or(copied.Binds&(state.BindsLife|state.BindsSuspension), bindsIfDisabled(key))
		markRevoked(b, key, copied.RevokedAt, binds, cause)
		key.SuspensionID = cmp.Or(copied.SuspensionID, key.SuspensionID) // the descendants' rows name it
		saveKey(b, key)
		b.Touch(state.OnRecord(key.ID))
		return state.RowUpdated
	case !newer && graceEnded:
		key.PreviousUntil = copied.PreviousUntil
		saveKey(b, key)
		b.Touch(state.OnRecord(key.ID))
		return state.RowUpdated
	case !newer && bytes.Equal(key.Hash, copied.Hash):
		return state.RowExists
	case !newer, hashTaken(b, copied):
		return state.RowKeyTaken
	case !admitOwner(b, copied):
		return state.RowConflict
	}
	for _, hash := range [][]byte{key.Hash, key.PreviousHash} {
		b.Delete(record.KeyHash.Key(string(hash)))
	}
	unindexOwner(b, key)
	copied.Made = key.Made
	putKeyWithHashes(b, copied)
	return state.RowUpdated
}

// bindsIfDisabled returns how the revocation of a key must bind its descendants, so that those it has disabled do not work again.
func bindsIfDisabled(key *state.APIKey) uint64 {
	if key.DisabledBy != "" {
		return state.BindsLife
	}
	return 0
}

// hashTaken reports whether one of a key's secrets belongs to another key.
func hashTaken(b *batch.Batch, key *state.APIKey) bool {
	return slices.ContainsFunc([][]byte{key.Hash, key.PreviousHash}, func(hash []byte) bool {
		id := b.Get(record.KeyHash.Key(string(hash)))
		return id != nil && string(id) != key.ID
	})
}

// admitOwner is openOwner. It also keeps an owner disabled that had no record yet at the time of the backup.
func admitOwner(b *batch.Batch, key *state.APIKey) bool {
	if key.Owner != "" && endingOf(b, record.Owner.Pair(key.OrganizationID, key.Owner)).Disabled {
		if importBackupOwner(b, state.Owner{OrganizationID: key.OrganizationID, ID: key.Owner}, true) == state.RowConflict {
			return false
		}
	}
	return openOwner(b, key)
}

// putWorkingKey stores a key that is not revoked, and counts it in with the descendants that its revocation had stopped.
func putWorkingKey(b *batch.Batch, key *state.APIKey, stopped int64) {
	putKeyWithHashes(b, key)
	addKeys(b, liveOrg(b, key.OrganizationID), key, 1+stopped)
}

// putKeyWithHashes is PutKey for a key that may have a previous secret, and whose record may exist.
func putKeyWithHashes(b *batch.Batch, key *state.APIKey) {
	putMetadata(b, key.ID, key.Metadata)
	PutKey(b, key)
	if len(key.PreviousHash) > 0 {
		b.Put(record.KeyHash.Key(string(key.PreviousHash)), []byte(key.ID))
	}
	b.Touch(state.OnRecord(key.ID))
}
