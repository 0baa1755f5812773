package state

// Once is something that may happen a single time in the whole cluster: the use of a sign-in's state, or of a code.
type Once struct {
	Kind string `cbor:"1,keyasint"` // what it is; only OnceResetCode has an effect
	Hash []byte `cbor:"2,keyasint"` // 32 unguessable bytes; unique over all kinds
	// ExpiresAt is the deadline for the use, in Unix milliseconds. It must always be the same for one Hash, because the use is
	// forgotten some time after it.
	ExpiresAt int64 `cbor:"3,keyasint"`
}

// OnceResetCode is the Kind of a reset code. Its record means that the code is valid, not that it was used.
const OnceResetCode = "reset_code"

// UseOnce records the use of a Once. Refused with CodeAlreadyUsed if it was used before, or if it expired so long ago that a
// use may have been forgotten.
type UseOnce struct {
	Once  Once         `cbor:"1,keyasint"`
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// RegisterIdentity atomically creates a user without a password, the identity, the personal organization and the owner's
// membership. Unless Session.ID is "", it also creates a first session. Refused with CodeIdentityTaken, CodeUsernameTaken or
// CodeEmailTaken, checked in this order.
//
// If TakeEmailFrom is the id of the active user who has the address, and [User.OwnsEmail] is false for that user, the new
// user gets the address, the other user loses it, and Taken is recorded. From level 11 on, a user with MustVerify need not be active.
type RegisterIdentity struct {
	User         User         `cbor:"1,keyasint"`
	Organization Organization `cbor:"2,keyasint"`
	Identity     Identity     `cbor:"3,keyasint"`
	Session      Session      `cbor:"4,keyasint"`
	Audit        []AuditEvent `cbor:"5,keyasint"`

	TakeEmailFrom string       `cbor:"6,keyasint,omitempty" level:"3"`
	Taken         []AuditEvent `cbor:"7,keyasint,omitempty" level:"3"`
}

// SignInByIdentity adds a session of the user who has the identity; Session.UserID is that user as the proposer knows it.
// Beyond MaxSessions live ones of that user the oldest ends, as with CreateSession; Result.Count says how many did. If
// Once.Hash is set, it happens once. Refused with CodeAlreadyUsed, CodeNotFound (the identity is unknown), CodeConflict (it is
// another user's) or CodeForbidden (the user is disabled or deleted), checked in this order.
type SignInByIdentity struct {
	Provider    string       `cbor:"1,keyasint"`
	Subject     string       `cbor:"2,keyasint"`
	Session     Session      `cbor:"3,keyasint"`
	MaxSessions int          `cbor:"4,keyasint"`
	Once        Once         `cbor:"5,keyasint"`
	Audit       []AuditEvent `cbor:"6,keyasint"`
}

// LinkIdentity gives a user one more way to sign in, on behalf of a session that has to be live. Result.Count is 0 if the user
// had the identity already; one with the same subject from a different issuer is replaced. Refused with CodeSessionEnded
// (session or user gone), CodeIdentityTaken (another user's) or CodeConflict (the user has another identity of that provider).
type LinkIdentity struct {
	Identity  Identity     `cbor:"1,keyasint"`
	SessionID string       `cbor:"2,keyasint"`
	At        int64        `cbor:"3,keyasint"`
	Audit     []AuditEvent `cbor:"4,keyasint"`
}

// UnlinkIdentity takes a user's identity of a provider away. Refused with CodeNotFound, or CodeLastSignIn if the user has no
// password and no other identity.
type UnlinkIdentity struct {
	UserID   string       `cbor:"1,keyasint"`
	Provider string       `cbor:"2,keyasint"`
	At       int64        `cbor:"3,keyasint"`
	Audit    []AuditEvent `cbor:"4,keyasint"`
}

// EndExchanged ends the session that was created with a Once, after an attempt to use the Once again. Result.Count is 0 if the
// Once is unknown, if it created no session for this user, or if that session has ended.
type EndExchanged struct {
	Hash   []byte       `cbor:"1,keyasint"` // Once.Hash
	UserID string       `cbor:"2,keyasint"`
	At     int64        `cbor:"3,keyasint"`
	Reason string       `cbor:"4,keyasint"`
	Audit  []AuditEvent `cbor:"5,keyasint"`
}

// RecordIssuers makes the record ProviderIssuers. The first one wins; a later one is refused with CodeConflict.
type RecordIssuers struct {
	Issuers ProviderIssuers `cbor:"1,keyasint"`
}

func (UseOnce) CommandType() uint16          { return TypeUseOnce }
func (RegisterIdentity) CommandType() uint16 { return TypeRegisterIdentity }
func (SignInByIdentity) CommandType() uint16 { return TypeSignInByIdentity }
func (LinkIdentity) CommandType() uint16     { return TypeLinkIdentity }
func (UnlinkIdentity) CommandType() uint16   { return TypeUnlinkIdentity }
func (EndExchanged) CommandType() uint16     { return TypeEndExchanged }
func (RecordIssuers) CommandType() uint16    { return TypeRecordIssuers }
