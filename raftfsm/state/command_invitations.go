package state

// Invitation is an offer of a membership. It grants nothing, and does not count among the user's memberships. Unique by
// (OrganizationID, UserID).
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
}

// Open reports whether the invitation can be answered at a time in Unix milliseconds. sender is the user who made the offer, or nil.
//
// A thief may have sent the invitation, so it ends with the sender's password. One log entry could not remove a user's invitations
// from all organizations. Those of a key are in one organization, so the rules remove them when they replace its secret.
func (i *Invitation) Open(sender *User, at int64) bool {
	passwordReplaced := sender != nil && sender.PasswordVersion != i.PasswordVersion
	return at < i.ExpiresAt && !passwordReplaced
}

// Invite stores an invitation, or replaces the one that the user has. Refused like AddMember; CodeMembershipLimit means that the
// organization has the maximum number of members or of invitations.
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
}

// EndInvitation removes an invitation. The actor is the invited user, or one who could make this invitation. Refused with
// CodeNotFound or CodeForbidden.
type EndInvitation struct {
	OrganizationID string       `cbor:"1,keyasint"`
	UserID         string       `cbor:"2,keyasint"`
	Actor          Actor        `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
}

func (Invite) CommandType() uint16           { return TypeInvite }
func (AcceptInvitation) CommandType() uint16 { return TypeAcceptInvitation }
func (EndInvitation) CommandType() uint16    { return TypeEndInvitation }
