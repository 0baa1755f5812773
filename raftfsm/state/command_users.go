package state

import "slices"

// OneTimePrefix begins the User.PasswordHash of a one-time password.
const OneTimePrefix = "once:"

// The origins of an account that its owner has not used yet. They are stored: never change one.
const (
	UnclaimedCreated  = "created"
	UnclaimedImported = "imported"
	// UsedElsewhere is an imported account that had a password, and came without its hash. No address can claim it.
	UsedElsewhere = "used"
)

// UnclaimedAs returns the origin of an account that has never had an identity or a lasting password. Otherwise it returns "".
func (u *User) UnclaimedAs(hasIdentity bool) string {
	switch {
	case hasIdentity, u.Unclaimed == UsedElsewhere:
		return ""
	case u.Unclaimed == "" && u.PasswordHash == "":
		// No command removes the last way to sign in. So only an import, of any version, can have made this account.
		return UnclaimedImported
	}
	return u.Unclaimed
}

// ClaimAccount links an identity without a session, and ends the user's one-time password. The person has proved either the
// address of an unclaimed account, or that an operator gave them the one-time password.
//
// Refused with CodeNotFound if the user is gone or disabled, or if the proof no longer holds. Otherwise refused like LinkIdentity.
type ClaimAccount struct {
	Identity Identity `cbor:"1,keyasint"`
	// ByEmail is true if the proof is Identity.Email.
	ByEmail bool `cbor:"2,keyasint"`
	// NewHash replaces the user's PasswordHash, which must be OldHash. No password may match it.
	OldHash string       `cbor:"3,keyasint"`
	NewHash string       `cbor:"4,keyasint"`
	Audit   []AuditEvent `cbor:"5,keyasint"`
}

// EmailTransfer lets a command take an address from a locked account. The proposer names the account, because only the nodes know
// whether User.MustVerify locks it. If that user still has the address and MustVerify, and the command succeeds, the user loses the
// address and Audit is recorded.
type EmailTransfer struct {
	From  string       `cbor:"1,keyasint"` // a user's id
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// Takes reports whether t, which may be nil, takes the address from the user who has it.
func (t *EmailTransfer) Takes(holder *User) bool {
	return t != nil && t.From == holder.ID && holder.MustVerify
}

// SetEmail changes a user's address by compare-and-set, and frees the previous one. The new one is not verified. Refused with
// CodeNotFound, CodeConflict (OldEmail is no longer the user's) or CodeEmailTaken.
type SetEmail struct {
	UserID   string `cbor:"1,keyasint"`
	OldEmail string `cbor:"2,keyasint"`
	NewEmail string `cbor:"3,keyasint"` // OldEmail to change only the identity
	// Identity may name one of the user's identities, with the address that its provider reports now.
	Identity *Identity    `cbor:"4,keyasint"`
	Audit    []AuditEvent `cbor:"5,keyasint"`

	Take *EmailTransfer `cbor:"110,keyasint,omitempty" level:"11"`
	// SessionID is set if a locked account corrects its own address. The command is then also refused with CodeSessionEnded, and
	// with CodeConflict if the user no longer has MustVerify.
	SessionID string `cbor:"111,keyasint,omitempty" level:"11"`
	// Unverify clears EmailVerified even if the address stays.
	Unverify bool `cbor:"112,keyasint,omitempty" level:"11"`
}

// VerifyEmail gives a user a verified address, which may be the present one. Refused like SetEmail, and with CodeSessionEnded.
// From level 11 on, a session's command is refused with CodeConflict if it would change nothing.
type VerifyEmail struct {
	UserID   string `cbor:"1,keyasint"`
	OldEmail string `cbor:"2,keyasint"`
	NewEmail string `cbor:"3,keyasint"`
	// SessionID is the session that has shown a mailed code, and PasswordHash is the user's hash that the code was checked against.
	// If the hash has changed, the command is refused with CodeConflict. Both are "" for an operator or a provider.
	SessionID    string       `cbor:"4,keyasint"`
	PasswordHash string       `cbor:"5,keyasint"`
	Audit        []AuditEvent `cbor:"6,keyasint"`
	// TakeFrom may be the id of the user who has NewEmail. If that user still has MustVerify, the user loses the address, and Taken
	// is recorded.
	TakeFrom string       `cbor:"7,keyasint"`
	Taken    []AuditEvent `cbor:"8,keyasint"`
}

// OwnsEmail reports whether the address is verified, or one of the user's identities has ever had it. That is too little for
// EmailVerified, but enough to keep the address and the identities. identities are the user's.
func (u *User) OwnsEmail(identities []Identity) bool {
	if u.MustVerify {
		return false
	}
	return u.EmailVerified || u.EmailFromProvider || slices.ContainsFunc(identities, func(i Identity) bool { return i.Email == u.Email })
}

func (ClaimAccount) CommandType() uint16 { return TypeClaimAccount }
func (SetEmail) CommandType() uint16     { return TypeSetEmail }
func (VerifyEmail) CommandType() uint16  { return TypeVerifyEmail }
