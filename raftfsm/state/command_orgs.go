package state

// UpdateOrg changes the fields that are set. Refused with CodeNotFound (organization gone) or CodeForbidden.
type UpdateOrg struct {
	OrganizationID string       `cbor:"1,keyasint"`
	Actor          Actor        `cbor:"2,keyasint"`
	Name           *string      `cbor:"3,keyasint"`
	At             int64        `cbor:"4,keyasint"`
	Audit          []AuditEvent `cbor:"5,keyasint"`
	Metadata       *Metadata    `cbor:"6,keyasint,omitempty" level:"4"`
}

// DeleteOrg deletes an organization. Its keys become invalid and its memberships are removed; its record stays. Refused with
// CodeNotFound, CodeForbidden (the actor is a key or not an owner) or CodePersonalOrganization.
//
// If the actor is an operator, the next commands [PruneEnded] erase the organization's data, even if it was deleted before.
// A seller is then refused with CodeConflict.
type DeleteOrg struct {
	OrganizationID string       `cbor:"1,keyasint"`
	Actor          Actor        `cbor:"2,keyasint"`
	At             int64        `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
}

// AddMember makes a user a member. Only an owner can add an owner. A key needs the scope "*" to add an admin. Refused with
// CodeNotFound (organization or user gone, or the user disabled), CodeForbidden, CodeAlreadyMember, CodePersonalOrganization (a
// second owner of one) or CodeMembershipLimit.
type AddMember struct {
	Membership  Membership   `cbor:"1,keyasint"`
	Actor       Actor        `cbor:"2,keyasint"`
	Audit       []AuditEvent `cbor:"3,keyasint"`
	Idempotency *Idempotency `cbor:"4,keyasint"`
}

// UpdateMember changes a member's role. The actor must be allowed to give both the old and the new role, as with AddMember.
// Refused with CodeNotFound (organization or membership gone), CodeForbidden, CodePersonalOrganization or CodeLastOwner.
type UpdateMember struct {
	OrganizationID string       `cbor:"1,keyasint"`
	UserID         string       `cbor:"2,keyasint"`
	Role           string       `cbor:"3,keyasint"`
	Actor          Actor        `cbor:"4,keyasint"`
	At             int64        `cbor:"5,keyasint"`
	Audit          []AuditEvent `cbor:"6,keyasint"`
}

// RemoveMember ends a membership. A member who leaves is the actor, with any role. Refused like UpdateMember.
type RemoveMember struct {
	OrganizationID string       `cbor:"1,keyasint"`
	UserID         string       `cbor:"2,keyasint"`
	Actor          Actor        `cbor:"3,keyasint"`
	At             int64        `cbor:"4,keyasint"`
	Audit          []AuditEvent `cbor:"5,keyasint"`
}

// TransferOrg makes a member the owner in the actor's place. The actor stays as an admin. Refused with CodeNotFound
// (organization or membership gone, or the user disabled), CodeForbidden (the actor is not an owner), CodePersonalOrganization,
// or CodeConflict (to the actor itself).
//
// If the actor is an operator, the user need not be a member yet, and all other owners become admins.
type TransferOrg struct {
	OrganizationID string       `cbor:"1,keyasint"`
	ToUserID       string       `cbor:"2,keyasint"`
	Actor          Actor        `cbor:"3,keyasint"`
	At             int64        `cbor:"4,keyasint"`
	Audit          []AuditEvent `cbor:"5,keyasint"`
	Idempotency    *Idempotency `cbor:"6,keyasint"`
}

// SetPlan gives an organization a plan, "" for the layer's default. Only operators propose it, so it has no actor. Refused with
// CodeNotFound.
type SetPlan struct {
	OrganizationID string       `cbor:"1,keyasint"`
	Plan           string       `cbor:"2,keyasint"`
	At             int64        `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
}

// DeleteUser ends an account by compare-and-set on its password hash: its sessions end, its identities, memberships
// and names go, and so do the organizations of which it was the only member. Its record stays, without anything personal.
// Result.Count says how many organizations went. Refused with CodeNotFound (gone or disabled), CodeConflict (the hash is
// no longer PasswordHash), CodeLastOwner (the only owner of an organization with other members) or CodeMembershipLimit
// (too much for one entry: leave some organizations first). It is also refused with CodeConflict if it would end a seller or,
// unless Operator is set, a disabled organization.
type DeleteUser struct {
	UserID       string       `cbor:"1,keyasint"`
	PasswordHash string       `cbor:"2,keyasint"` // the one that was checked; "" for an account without a password
	At           int64        `cbor:"3,keyasint"`
	Audit        []AuditEvent `cbor:"4,keyasint"`
	// Operator needs no PasswordHash. The organizations end as with an operator's DeleteOrg, the personal one even if it has other
	// members. A disabled user is deleted too, and stays disabled: a deletion must not make the user's keys work again.
	Operator bool `cbor:"5,keyasint,omitempty" level:"7"`
}

// SetUserDisabled disables a user, which ends all sessions for Reason, or enables one again. Only operators propose it, so it
// has no actor. Result.Count is 1 if something changed; a repetition succeeds. Refused with CodeNotFound.
// A user who was deleted while disabled can be enabled, which concerns only the keys in other organizations.
type SetUserDisabled struct {
	UserID   string       `cbor:"1,keyasint"`
	Disabled bool         `cbor:"2,keyasint"`
	At       int64        `cbor:"3,keyasint"`
	Reason   string       `cbor:"4,keyasint"` // of the sessions' end
	Audit    []AuditEvent `cbor:"5,keyasint"`
	// KeepSellerKeys replaces [User.KeepSellerKeys], even if the user is already disabled. It counts only with Disabled.
	KeepSellerKeys bool `cbor:"120,keyasint,omitempty" level:"12"`
}

func (UpdateOrg) CommandType() uint16       { return TypeUpdateOrg }
func (DeleteOrg) CommandType() uint16       { return TypeDeleteOrg }
func (AddMember) CommandType() uint16       { return TypeAddMember }
func (UpdateMember) CommandType() uint16    { return TypeUpdateMember }
func (RemoveMember) CommandType() uint16    { return TypeRemoveMember }
func (TransferOrg) CommandType() uint16     { return TypeTransferOrg }
func (SetPlan) CommandType() uint16         { return TypeSetPlan }
func (DeleteUser) CommandType() uint16      { return TypeDeleteUser }
func (SetUserDisabled) CommandType() uint16 { return TypeSetUserDisabled }
