package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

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

// The default organization has the keys that operators create without naming an organization. Its id is the same in every
// cluster, so two nodes cannot each create one, and a user's organization of the same name is never taken for it.
const (
	DefaultOrgID   = "org_00000000000000000000000000"
	DefaultOrgName = "default"
)

// CreateDefaultOrg creates the default organization, unless it exists. The organization has no owners. It is a seller, because
// it belongs to the operators.
type CreateDefaultOrg struct {
	At    int64        `cbor:"1,keyasint"`
	Audit []AuditEvent `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (CreateDefaultOrg) CommandType() uint16 { return TypeCreateDefaultOrg }

// RecoveryLevel is the cluster's level from which the rules record who can know a key's secret.
const RecoveryLevel = Level6

// LastChange returns when k's secret was last shown, or k was last changed. A thief who came later knows no secret of k, unless
// k itself has leaked.
func (k *APIKey) LastChange() int64 { return max(k.CreatedAt, k.RotatedAt, k.ChangedAt) }

// suspension is the revocation of a maker with BindsSuspension. It revokes the descendants that have no owner. It only suspends the first
// key with an owner in each chain: that key counts as disabled, with its own descendants, until somebody enables it.
type suspension struct {
	id         string // what APIKey.RestoredFrom lists
	keyID      string
	at         int64
	byOperator bool // an operator had disabled the maker, so only an operator can enable the suspended keys
}

func (k *APIKey) suspensionID() string { return cmp.Or(k.SuspensionID, k.ID) }

// round tells the revocations of one maker apart. It is "" for the first.
func (s suspension) round() string { return strings.TrimPrefix(s.id, s.keyID) }

// suspensionsOf returns the suspensions from which k has not been restored, the nearest last. l may be nil.
func (l *Lineage) suspensionsOf(k *APIKey) []suspension {
	if l == nil {
		return nil
	}
	if k.RestoredFrom == "" {
		return slices.Clip(l.suspensions)
	}
	restored := strings.Fields(k.RestoredFrom)
	return slices.DeleteFunc(slices.Clone(l.suspensions), func(s suspension) bool { return slices.Contains(restored, s.id) })
}

// Suspended reports whether k is disabled because one of its makers was revoked. k has been through Lineage.BindTerms.
func (k *APIKey) Suspended() bool {
	return k.RevokedAt == 0 && k.Owner != "" && len(k.Makers.suspensionsOf(k)) > 0
}

// Restore ends the suspension of k. A later revocation of another maker suspends it again.
func (k *APIKey) Restore() {
	for _, s := range k.Makers.suspensionsOf(k) {
		k.RestoredFrom = strings.TrimSpace(k.RestoredFrom + " " + s.id)
	}
}

// Stops reports whether the revocation of k stops a descendant. restoredFrom joins the RestoredFrom of all keys below k, down to that one.
func (k *APIKey) Stops(restoredFrom string) bool {
	suspends := k.Binds&BindsSuspension != 0 && !slices.Contains(strings.Fields(restoredFrom), k.suspensionID())
	return suspends || k.Binds&BindsLife != 0
}

// SuspensionID returns the id of the nearest suspension that applies to k, or "".
func (l *Lineage) SuspensionID(k *APIKey) string {
	if open := l.suspensionsOf(k); len(open) > 0 {
		return open[len(open)-1].id
	}
	return ""
}

// lockedByOperator reports whether only an operator can enable k.
func (k *APIKey) lockedByOperator() bool {
	return k.DisabledBy == ByOperator || slices.ContainsFunc(k.Makers.suspensionsOf(k), func(s suspension) bool { return s.byOperator })
}

// TenantLevel is the cluster's level from which the rules bound what a tenant stores.
const TenantLevel = Level6

// DefaultMaxTenantBytes applies until a [PruneEnded] sets another bound.
const DefaultMaxTenantBytes = 64 << 20

// Tenant returns the id of the account against whose bounds the organization counts: the one whose user or key made it. So making more
// organizations gains nothing. A user can be made an owner without being asked, so the count moves only with a new owner's first
// change. An organization that no account made counts for itself.
func (o *Organization) Tenant() string { return cmp.Or(o.CountsFor, o.CreatedBy, o.ID) }

// Stored is what an organization has in the state, or all organizations of a tenant that are not sellers.
type Stored struct {
	Bytes  int64 `cbor:"1,keyasint,omitempty"` // of all but quotas, balances and usage
	Quotas int64 `cbor:"2,keyasint,omitempty"` // records of quotas, balances and slots
	Ledger int64 `cbor:"3,keyasint,omitempty"` // balances, their entries, and holds
}

// OrgStored is an organization's part in the [Stored] of its tenant. A seller has none.
type OrgStored struct {
	OrganizationID string `cbor:"1,keyasint"`
	Tenant         string `cbor:"2,keyasint"`
	Stored         Stored `cbor:"3,keyasint"`
}

// PruneEnded erases some of what revoked keys and deleted organizations have left. Each command goes on where the previous one
// stopped. Result.Outcome is OutcomeMore if the next one should follow soon.
//
// From level 7 on, it also moves the quotas that an UpdateOwner has not reached to their owner's billing day. And it erases what
// operators have deleted, whatever Before says.
type PruneEnded struct {
	// Before is the time before which a key or an organization must have ended, in Unix milliseconds.
	Before int64 `cbor:"1,keyasint"`
	// MaxTenantBytes bounds Stored.Bytes from now on. Rules cannot read a node's configuration, so the leader states it here.
	MaxTenantBytes int64 `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (PruneEnded) CommandType() uint16 { return TypePruneEnded }
