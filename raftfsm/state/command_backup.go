package state

import "strings"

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
