package state

// RecordKeyUse adds the uses that a node has collected to the keys' usage. It keeps the latest time, adds up counts, and
// ignores unknown ids. Result.Count is the number of known keys. A use may count twice: a node that does not learn the outcome
// sends it again. It writes a record for each key, so nodes send [AddKeyUses] instead from level 5 on.
type RecordKeyUse struct {
	Keys []KeyUses `cbor:"1,keyasint"`
}

// KeyUses holds the uses of a key that one node has seen since its last report.
type KeyUses struct {
	KeyID string `cbor:"1,keyasint"`
	At    int64  `cbor:"2,keyasint"` // of the last use
	IP    string `cbor:"3,keyasint"` // of the client of the last use
	Count int64  `cbor:"4,keyasint"` // uses
}

// RevokeKeyBySecret lets the holder of a secret revoke it. The present secret revokes the key. With Previous, only the grace
// period of the previous secret ends. Result.Count is 1. Refused with CodeNotFound (the secret is unknown or already invalid)
// or CodeConflict (Previous does not match, because a rotation came first).
//
// The key's descendants end as with RevokeKey, and from level 5 on as with RevokeKeyAndSuspend.
type RevokeKeyBySecret struct {
	Hash     []byte       `cbor:"1,keyasint"` // SHA-256 of the secret
	At       int64        `cbor:"2,keyasint"`
	Previous bool         `cbor:"3,keyasint"`
	Audit    []AuditEvent `cbor:"4,keyasint"`
}

// RevokeKeyAndSuspend is like RevokeKey, but it only disables the descendants that have an owner. UpdateKey can enable them again.
type RevokeKeyAndSuspend struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	At    int64        `cbor:"3,keyasint"`
	Audit []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (RevokeKeyAndSuspend) CommandType() uint16 { return TypeRevokeKeyAndSuspend }

// DisableLeakedKey disables a key because one of its earlier secrets has leaked. Refused with CodeNotFound.
type DisableLeakedKey struct {
	Hash  []byte       `cbor:"1,keyasint"` // SHA-256 of the secret
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (DisableLeakedKey) CommandType() uint16 { return TypeDisableLeakedKey }

// RepeatSecret records that a repeated request is about to show a key's secret again. Refused with CodeNotFound (gone or revoked) or
// CodeForbidden.
type RepeatSecret struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	Audit []AuditEvent `cbor:"3,keyasint"`
}

// CommandType implements Command.
func (RepeatSecret) CommandType() uint16 { return TypeRepeatSecret }

// SetKeyLimit is an operator's change of a key's own limit. Neither the plan nor the key's maker caps this limit.
// Refused with CodeNotFound (gone or revoked) or CodeInvalid.
type SetKeyLimit struct {
	KeyID      string       `cbor:"1,keyasint"`
	RateLimit  int64        `cbor:"2,keyasint"` // 0 removes the key's own limit
	RateWindow int64        `cbor:"3,keyasint"` // seconds, or from level 4 on a calendar.Window; 0 with RateLimit 0
	Audit      []AuditEvent `cbor:"4,keyasint"`
}

func (SetKeyLimit) CommandType() uint16       { return TypeSetKeyLimit }
func (RecordKeyUse) CommandType() uint16      { return TypeRecordKeyUse }
func (RevokeKeyBySecret) CommandType() uint16 { return TypeRevokeKeyBySecret }
