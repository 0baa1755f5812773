package state

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
)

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

// SetSecondFactor gives a user a second factor, or removes it if SealedSeed is empty. All sessions but SessionID end.
// Refused with CodeNotFound (no active user), CodeSessionEnded, or CodeConflict (User.FactorAt is not OldFactorAt).
type SetSecondFactor struct {
	UserID         string       `cbor:"1,keyasint"`
	SessionID      string       `cbor:"2,keyasint"` // that makes the change; "" for an operator
	OldFactorAt    int64        `cbor:"3,keyasint"`
	SealedSeed     []byte       `cbor:"4,keyasint"`
	Step           int64        `cbor:"5,keyasint"` // of the code that has confirmed the seed
	RecoveryHashes string       `cbor:"6,keyasint"` // as in User
	At             int64        `cbor:"7,keyasint"`
	Audit          []AuditEvent `cbor:"8,keyasint"`
}

// CommandType implements Command.
func (SetSecondFactor) CommandType() uint16 { return TypeSetSecondFactor }

// UseCode spends a recovery code, or the TOTP code of a step and all earlier ones. Refused with CodeAlreadyUsed, or with
// CodeNotFound if no active user has this second factor.
type UseCode struct {
	UserID       string       `cbor:"1,keyasint"`
	FactorAt     int64        `cbor:"2,keyasint"`
	Step         int64        `cbor:"3,keyasint"`
	RecoveryHash string       `cbor:"4,keyasint"` // "" for a TOTP code
	Audit        []AuditEvent `cbor:"5,keyasint"`
	// Wrong means that the code was wrong. The command then spends nothing, and raises User.WrongCodes.
	Wrong bool `cbor:"90,keyasint,omitempty" level:"7"`
}

// CommandType implements Command.
func (UseCode) CommandType() uint16 { return TypeUseCode }

// SeedPurpose returns the purpose under which a user's TOTP seed is sealed.
func SeedPurpose(userID string) string { return "totp-seed:" + userID }

// SealedSeed returns the encrypted seed of the user's second factor.
func (u *User) SealedSeed() []byte {
	sealed, _ := base64.StdEncoding.DecodeString(u.SealedTOTP) // no key opens a damaged value
	return sealed
}

// SetSealedSeed sets what SealedSeed returns.
func (u *User) SetSealedSeed(sealed []byte) { u.SealedTOTP = base64.StdEncoding.EncodeToString(sealed) }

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

// Denial refuses one token of another issuer, or all tokens of one of its subjects. Exactly one of Subject and TokenID is set.
type Denial struct {
	Issuer    string `cbor:"1,keyasint"`
	Subject   string `cbor:"2,keyasint"`
	TokenID   string `cbor:"3,keyasint"`
	CreatedAt int64  `cbor:"4,keyasint"`
	ExpiresAt int64  `cbor:"5,keyasint"` // 0: never
}

// Hash identifies what is denied. The names must not contain a zero byte.
func (d *Denial) Hash() [sha256.Size]byte {
	return sha256.Sum256([]byte(d.Issuer + "\x00" + d.Subject + "\x00" + d.TokenID))
}

// HoldsAt reports whether the denial is in force at a time in Unix milliseconds.
func (d *Denial) HoldsAt(at int64) bool { return d.ExpiresAt == 0 || at < d.ExpiresAt }

// DenyToken stores a Denial. If the same one exists already, the later expiry counts. With Lift it removes the denial, and is refused
// with CodeNotFound if there is none. Result.ExpiresAt is the expiry in force.
type DenyToken struct {
	Denial Denial `cbor:"1,keyasint"`
	Lift   bool   `cbor:"2,keyasint"`
	// PruneBefore also removes some denials that expired before this time.
	PruneBefore int64        `cbor:"3,keyasint"`
	Audit       []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (DenyToken) CommandType() uint16 { return TypeDenyToken }

// NameClaims lists the people whose imported lines had a username, but who did not get an account with it. It keeps an import from
// giving their keys to the account that has the name.
type NameClaims struct {
	// Addresses are the [HashDigest]s of their e-mail addresses. "" stands for all lines without a valid address.
	Addresses []string `cbor:"1,keyasint"`
}

// maxNameClaims is enough because only one account ever has a name. That account can settle its own claim and the one without an
// address, and the third remains.
const maxNameClaims = 3

// Contest reports whether one of the people may be another person than holder, who has the name.
func (c NameClaims) Contest(holder *User) bool {
	return slices.ContainsFunc(c.Addresses, func(address string) bool {
		return address == "" || address != HashDigest(holder.Email) && address != holder.FirstEmail
	})
}

// After returns the claims with one change.
func (c NameClaims) After(change NameClaim) NameClaims {
	addresses := slices.Clone(c.Addresses)
	switch {
	case change.Settled:
		addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == "" || address == change.Address })
	case len(addresses) < maxNameClaims && !slices.Contains(addresses, change.Address):
		addresses = append(addresses, change.Address)
	}
	return NameClaims{Addresses: addresses}
}

// NameClaim is a change of [NameClaims].
type NameClaim struct {
	Username string `cbor:"1,keyasint"`
	Address  string `cbor:"2,keyasint"` // as in NameClaims.Addresses
	// Settled means that an import has now created the account with this name and address. Its line counts as the correction of a
	// line without an address.
	Settled bool `cbor:"3,keyasint"`
}

// ClaimNames applies its changes in their order. Applying it again changes nothing. Refused with CodeInvalid if a field has an
// impossible value.
type ClaimNames struct {
	Changes []NameClaim `cbor:"1,keyasint"` // 1 to 512
}

// CommandType implements Command.
func (ClaimNames) CommandType() uint16 { return TypeClaimNames }
