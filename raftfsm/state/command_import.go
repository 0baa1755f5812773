package state

import (
	"crypto/sha256"
	"encoding/hex"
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
