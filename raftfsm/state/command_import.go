package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// ImportAccounts adds users and keys from another system. Each row succeeds or fails as a whole, independently of the others.
// Result.Rows has the outcomes in order. A repeated row gives RowExists, so an import can be run again.
type ImportAccounts struct {
	Rows []ImportRow `cbor:"1,keyasint"` // 1 to 512
}

// ImportRow is a user or a key.
type ImportRow struct {
	// User comes with Organization, the personal one, whose owner it is. From level 11 on, its Email may be "".
	User         *User         `cbor:"1,keyasint,omitempty"`
	Organization *Organization `cbor:"2,keyasint,omitempty"`
	// Key belongs to Key.OrganizationID, or if that is "" to the personal organization of the user named Owner. Key.CreatedBy
	// is left "" and becomes the user of a personal key, and otherwise ByOperator. Below RecoveryLevel, it
	// always becomes the organization's maker.
	Key   *APIKey `cbor:"3,keyasint,omitempty"`
	Owner string  `cbor:"4,keyasint,omitempty"`
	// Uncapped makes the key's own limit count like one of SetKeyLimit.
	Uncapped bool `cbor:"60,keyasint,omitempty" level:"6"`
	// Take is for the User's address.
	Take *EmailTransfer `cbor:"110,keyasint,omitempty" level:"11"`
	// SkipLocked is true if a name or an address must not resolve to a user with MustVerify.
	SkipLocked bool `cbor:"111,keyasint,omitempty" level:"11"`
}

// Skips reports whether the row can name a user only by the id, because a stranger may have registered the account.
func (r ImportRow) Skips(user *User) bool { return r.SkipLocked && user.MustVerify }

// Matches reports whether the row's User is the same person as a stored user, who may be nil.
func (r ImportRow) Matches(user *User) bool {
	if user == nil || user.DeletedAt != 0 || user.Email != r.User.Email {
		return false
	}
	needsID := user.Email == "" || r.Skips(user)
	return !needsID || user.ID == r.User.ID
}

// What became of a row. They are in Result.Rows and so between nodes: never change or reuse one.
const (
	RowDone          byte = 1
	RowExists        byte = 2 // the user or key already exists
	RowUsernameTaken byte = 3 // by a user with another e-mail address
	RowEmailTaken    byte = 4 // by a user of another name
	RowNoOwner       byte = 5 // there is no such user or organization, or it was deleted
	RowKeyTaken      byte = 6 // a key with this hash belongs to another organization, or was revoked or replaced
	RowConflict      byte = 7 // the id exists
	RowInvalid       byte = 8 // a field has an impossible value

	RowLockedOwner byte = 14 // see ImportRow.SkipLocked; the numbers between are those of a BackupRow
)

// ReplacePassword replaces a hash with another hash of the same password, by compare-and-set. It serves to rehash imported
// passwords. Sessions stay valid. Refused with CodeConflict if OldHash is no longer the user's, or if the user is gone.
type ReplacePassword struct {
	UserID  string `cbor:"1,keyasint"`
	OldHash string `cbor:"2,keyasint"`
	NewHash string `cbor:"3,keyasint"`
}

// HashDigest lets a second import recognize a password hash that has been replaced. The digest does not reveal the salt, so nobody can
// test passwords against it.
func HashDigest(passwordHash string) string {
	sum := sha256.Sum256([]byte(passwordHash))
	return hex.EncodeToString(sum[:8])
}

// CommandType implements Command.
func (ImportAccounts) CommandType() uint16 { return TypeImportAccounts }

// CommandType implements Command.
func (ReplacePassword) CommandType() uint16 { return TypeReplacePassword }

// TombstoneMillis is for how long after a deletion the state remembers what the deletion has ended, and what had ended before.
const TombstoneMillis = 30 * 24 * 60 * 60 * 1000

// ImportBackup brings records of a backup back under their ids: those that a deletion has ended, and those that the state lacks.
// What the state still knows about a deleted record counts more than the row. A live record stays as it is, except that a key takes
// a newer row's revocation, secret and terms.
//
// Result.Rows is as for ImportAccounts, but it ends early if the entry has done enough work. It may even be empty. The proposer
// then sends the remaining rows again.
type ImportBackup struct {
	Rows []BackupRow `cbor:"1,keyasint"` // 1 to 512, each after the rows that it depends on
}

// BackupRow is a user, an organization, a membership, an owner or a key, with its metadata.
type BackupRow struct {
	// User comes with Identities, and with its personal Organization.
	User         *User         `cbor:"1,keyasint,omitempty"`
	Identities   []Identity    `cbor:"2,keyasint,omitempty"`
	Organization *Organization `cbor:"3,keyasint,omitempty"`
	Member       *Membership   `cbor:"4,keyasint,omitempty"`
	Owner        *Owner        `cbor:"5,keyasint,omitempty"`
	Key          *APIKey       `cbor:"6,keyasint,omitempty"`
	// Named is true if the operator has asked for this very user, organization or owner, or for this key's owner. Other rows do not
	// undo a deletion of their own.
	Named bool `cbor:"7,keyasint,omitempty"`
	// Cause is why the Key was revoked, or 0 if it was not.
	Cause Cause `cbor:"8,keyasint,omitempty"`
	// Run is the Key's Revocation.Run.
	Run int64 `cbor:"9,keyasint,omitempty" level:"9"`
	// Take is for the User's address. A backup does not contain it.
	Take *EmailTransfer `cbor:"110,keyasint,omitempty" level:"11"`
}

// What became of a BackupRow, beside the results of an ImportRow. Never change or reuse one.
const (
	RowRevoked      byte = 9  // something other than a deletion has ended the key
	RowDeletedAlone byte = 10 // a separate deletion or removal has ended the record, and the row is not Named
	RowNewerSecret  byte = 11 // the key has returned disabled, with a secret that is newer than the row's
	RowRestricted   byte = 12 // the key has returned disabled, or the user without a password, second factor, identity or address
	RowUpdated      byte = 13 // a live key has taken the row's revocation or newer values
)

// CommandType implements Command.
func (ImportBackup) CommandType() uint16 { return TypeImportBackup }

func (ImportBackup) narrowed(r Result) bool { return strings.IndexByte(r.Rows, RowUpdated) >= 0 }

// RevokeDeletedKey revokes a key that only a deletion has revoked, so that ImportBackup cannot bring the key back. That is final.
// Refused with CodeNotFound if the key could not return anyway.
type RevokeDeletedKey struct {
	KeyID string       `cbor:"1,keyasint"`
	Audit []AuditEvent `cbor:"2,keyasint"`
	// KeepChildren spares the descendants that have outlived the deletion. Otherwise they stop as with RevokeKeyAndSuspend.
	KeepChildren bool `cbor:"3,keyasint,omitempty" level:"9"`
}

// CommandType implements Command.
func (RevokeDeletedKey) CommandType() uint16 { return TypeRevokeDeletedKey }
