package state

import (
	"crypto/sha256"
	"encoding/hex"
)

// Invitation is an offer of a membership. It grants nothing, and does not count among the user's memberships. Unique by
// OrganizationID and [Invitation.Invitee].
type Invitation struct {
	OrganizationID string `cbor:"1,keyasint"`
	UserID         string `cbor:"2,keyasint"`
	Role           string `cbor:"3,keyasint"`
	CreatedAt      int64  `cbor:"4,keyasint"`
	ExpiresAt      int64  `cbor:"5,keyasint"`
	// By made the offer, and must still be allowed to when the user accepts. Otherwise a removed admin could come back through
	// an invitation to a second account.
	By Actor `cbor:"6,keyasint"`
	// PasswordVersion is that of the user who made the offer, at that time. The rules decide it.
	PasswordVersion int64 `cbor:"90,keyasint,omitempty" level:"7"`
	// Email takes the place of UserID in an invitation by address. It is for whichever user has verified that address.
	Email string `cbor:"100,keyasint,omitempty" level:"10"`
	// KeyRotated is true once the secret of the key that made the offer has been replaced. The rules decide it.
	KeyRotated bool `cbor:"110,keyasint,omitempty" level:"11"`
}

// Invitee returns the id under which the invitation is stored: the user's, or the [AddressID].
func (i *Invitation) Invitee() string {
	if i.Email != "" {
		return AddressID(i.Email)
	}
	return i.UserID
}

// AddressID returns what stands for a normalized e-mail address in place of a user's id. An address may be too long for an id.
func AddressID(email string) string {
	sum := sha256.Sum256([]byte(email))
	return "adr_" + hex.EncodeToString(sum[:24])
}

// Invitees returns the ids under which invitations wait for the user.
func (u *User) Invitees() []string {
	if !u.EmailVerified || u.Email == "" {
		return []string{u.ID}
	}
	return []string{u.ID, AddressID(u.Email)}
}

// Open reports whether the invitation can be answered at a time in Unix milliseconds. sender is the user who made the offer, or nil.
//
// A thief may have sent the invitation, so it ends with the sender's password. One log entry could not remove a user's invitations
// from all organizations. Those of a key are in one organization, so the rules end them when they replace its secret.
func (i *Invitation) Open(sender *User, at int64) bool {
	passwordReplaced := sender != nil && sender.PasswordVersion != i.PasswordVersion
	return at < i.ExpiresAt && !passwordReplaced && !i.KeyRotated
}

// Invite stores an invitation, or replaces the one that the user has. Refused like AddMember; CodeMembershipLimit means that the
// organization has the maximum number of members or of invitations. The result for an address does not depend on any account.
type Invite struct {
	Invitation  Invitation   `cbor:"1,keyasint"`
	Audit       []AuditEvent `cbor:"2,keyasint"`
	Idempotency *Idempotency `cbor:"3,keyasint"`
}

// AcceptInvitation turns an invitation into the membership. Refused with CodeNotFound (no invitation is open),
// CodeConflict (it offers another role now), or like an AddMember by the actor who invited.
type AcceptInvitation struct {
	Membership Membership   `cbor:"1,keyasint"`
	Audit      []AuditEvent `cbor:"2,keyasint"`
	// ByAddress selects the invitation for the user's verified address. It is refused with CodeForbidden if the user's membership has
	// ended since it was sent.
	ByAddress bool `cbor:"100,keyasint,omitempty" level:"10"`
}

// EndInvitation removes an invitation. The actor is the invited user, or one who could make this invitation. Refused with
// CodeNotFound or CodeForbidden.
type EndInvitation struct {
	OrganizationID string       `cbor:"1,keyasint"`
	UserID         string       `cbor:"2,keyasint"` // [Invitation.Invitee]
	Actor          Actor        `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
}

func (Invite) CommandType() uint16           { return TypeInvite }
func (AcceptInvitation) CommandType() uint16 { return TypeAcceptInvitation }
func (EndInvitation) CommandType() uint16    { return TypeEndInvitation }
