package state

import "cmp"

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
