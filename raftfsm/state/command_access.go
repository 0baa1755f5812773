package state

// SecureAccount removes the other ways into an account: its identities at providers, and API keys that the user made. If
// Password is set, the same entry also applies that SetPassword. Result.Count is the number of identities and keys removed. A
// key that does not descend from the user, or is already revoked, is skipped together with its events in Audit.
//
// From level 7 on, the command skips the remaining keys once it has written much. Result.Outcome is then OutcomeMore, and the
// proposer sends the keys again under a new request id.
//
// Refused like SetPassword. Unlink without a new password is refused with CodeInvalid, because it could lock the user out.
type SecureAccount struct {
	UserID   string       `cbor:"1,keyasint"`
	Password *SetPassword `cbor:"2,keyasint"` // nil: go on with the keys that did not fit into the first command
	Unlink   bool         `cbor:"3,keyasint"` // all identities
	Keys     []string     `cbor:"4,keyasint"` // ids, at most 100
	// Roles are the roles that allow the user to revoke an organization's keys. An operator needs no role.
	Roles    []string     `cbor:"5,keyasint"`
	Operator bool         `cbor:"6,keyasint"`
	At       int64        `cbor:"7,keyasint"`
	Audit    []AuditEvent `cbor:"8,keyasint"`
	// AllKeys raises User.KeysRevokedAt. That revokes the user's keys and their descendants in every organization at once.
	AllKeys bool `cbor:"60,keyasint,omitempty" level:"6"`
}

// CommandType implements Command.
func (SecureAccount) CommandType() uint16 { return TypeSecureAccount }
