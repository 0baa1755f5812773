package state

// UndoMillis is how long a revocation can be undone, in milliseconds: seven days. It is part of the rules.
const UndoMillis = 7 * 24 * 3600 * 1000

// Cause says why a key is revoked, or why [ReinstateKeys] leaves it so. The values are on disk.
type Cause uint8

// The causes that a [Revocation] can have. Only the first two can be undone.
const (
	CauseSingle       Cause = 's' // an operator, a member or a key has named the key
	CauseAllKeys      Cause = 'a' // an operator has revoked all keys of the organization
	CauseSecret       Cause = 'l' // somebody has sent the key's secret, to report a leak or to revoke it
	CauseRecovery     Cause = 'r' // an account's recovery
	CauseOwner        Cause = 'o' // the key's owner was deleted
	CauseOrganization Cause = 'd' // the organization was deleted
	CauseBackup       Cause = 'b' // the import of a newer backup has repeated a final revocation
)

// The causes that are never stored.
const (
	CauseMaker  Cause = 'm' // the key has ended with a key that it descends from
	CauseExpiry Cause = 'e'
	CauseAge    Cause = 't' // the key was revoked more than UndoMillis ago, or below level 8
	CauseNone   Cause = 'n' // the key is not revoked, or does not exist
)

// Undoable reports whether an operator can undo a revocation with this cause.
func (c Cause) Undoable() bool { return c == CauseSingle || c == CauseAllKeys }

// Revocation records why a key was revoked, and what undoing that needs. It exists from level 8 on, and is erased with the key's name.
// A revoked key without one never returns.
type Revocation struct {
	KeyID string `cbor:"1,keyasint"`
	Cause Cause  `cbor:"2,keyasint"`
	At    int64  `cbor:"3,keyasint"` // the log's time; APIKey.RevokedAt comes from the proposer's clock
	// Stopped counts the descendants that have lost their places with the key, and have been neither revoked nor restored since.
	Stopped int64 `cbor:"4,keyasint,omitempty"`
	// Unplaced is how many of the freed places were missing from Organization.Keys, which does not count imported keys.
	Unplaced int64 `cbor:"5,keyasint,omitempty"`
	// RevocableFrom is the key's from before the revocation.
	RevocableFrom int64 `cbor:"6,keyasint,omitempty"`
	// Recoveries is the sum of User.KeysRevokedAt of the users who can know the key's secret. A later recovery changes that sum.
	Recoveries int64 `cbor:"7,keyasint,omitempty"`
	// Run is the start of the [RevocationRun] that has revoked the key. It counts only with CauseAllKeys, and is 0 below level 9.
	Run int64 `cbor:"8,keyasint,omitempty" level:"9"`
}

// RevocationRun is one revocation of all keys of an organization. The state keeps it for TombstoneMillis at least, unless the
// organization has hundreds.
//
// A run cannot visit the keys that a deletion has ended. So [ImportBackup] leaves a key revoked if a run has started since its
// deletion, until that run is undone.
type RevocationRun struct {
	Start  int64 `cbor:"1,keyasint"` // the log's time; no other run of the organization has the same
	Undone bool  `cbor:"2,keyasint,omitempty"`
}

// StartRevocationRun records a [RevocationRun], and returns its start in Result.Run. The proposer then sends [RevokeKeyAmongAll] for
// each key. Refused with CodeNotFound if the organization has no record.
type StartRevocationRun struct {
	OrganizationID string `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (StartRevocationRun) CommandType() uint16 { return TypeStartRevocationRun }

// UndoRevocationRun marks a [RevocationRun] as undone. The proposer has sent [ReinstateKeys] for its keys. Result.Count is 0 if the run
// is unknown, is undone already, or started more than UndoMillis ago.
type UndoRevocationRun struct {
	OrganizationID string `cbor:"1,keyasint"`
	Run            int64  `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (UndoRevocationRun) CommandType() uint16 { return TypeUndoRevocationRun }

// RevokeKeyAmongAll is RevokeKeyAndSuspend for an operator who revokes all keys of an organization. It records CauseAllKeys.
type RevokeKeyAmongAll struct {
	KeyID string       `cbor:"1,keyasint"`
	At    int64        `cbor:"2,keyasint"`
	Audit []AuditEvent `cbor:"3,keyasint"`
	Run   int64        `cbor:"4,keyasint,omitempty" level:"9"` // from StartRevocationRun
}

// CommandType implements Command.
func (RevokeKeyAmongAll) CommandType() uint16 { return TypeRevokeKeyAmongAll }

// ReinstateKeys lets an operator undo revocations. The keys' present secrets work again, and so do the keys that have stopped with them.
//
// Result.Rows has a byte for each key: RowDone, or the [Cause] that keeps it revoked. The command skips the remaining keys once it has
// written much. Rows is then shorter than KeyIDs, and the proposer sends the rest again. An event in Audit is recorded only if its
// subject is reinstated. Refused with CodeInvalid if there are more than 100 keys.
type ReinstateKeys struct {
	KeyIDs []string `cbor:"1,keyasint"`
	// OnlyAllKeys leaves out the keys with CauseSingle. It also undoes the revocation of a key that has ended with a maker too. That key
	// works once its makers do, so the order of the keys does not matter.
	OnlyAllKeys bool         `cbor:"2,keyasint"`
	Audit       []AuditEvent `cbor:"3,keyasint"`
	// Run counts with OnlyAllKeys. A key with another Revocation.Run stays revoked, and its row is CauseAllKeys.
	Run int64 `cbor:"4,keyasint,omitempty" level:"9"`
}

// CommandType implements Command.
func (ReinstateKeys) CommandType() uint16 { return TypeReinstateKeys }
