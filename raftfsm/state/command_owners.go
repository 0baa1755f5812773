package state

import (
	"fmt"
	"strconv"
	"strings"

	"sluice/limiter/calendar"
)

// UpdateOwner changes the fields that are set, and makes the record if there is none. If nothing changes, it records no event.
// Refused with CodeForbidden, CodeNotASeller, CodePreconditionFailed, CodeMetadataLimit, CodeOwnerLimit, or CodeConflict (a deletion
// is under way, OldBilling is out of date, or BillingDeadline has passed).
type UpdateOwner struct {
	OrganizationID string         `cbor:"1,keyasint"`
	Owner          string         `cbor:"2,keyasint"`
	Actor          Actor          `cbor:"3,keyasint"`
	Audit          []AuditEvent   `cbor:"4,keyasint,omitempty"`
	IfMatch        []string       `cbor:"5,keyasint,omitempty"` // values of Owner.ETag, or "*"
	Name           *string        `cbor:"6,keyasint,omitempty"`
	Metadata       *Metadata      `cbor:"7,keyasint,omitempty"`
	MetadataPatch  *MetadataPatch `cbor:"8,keyasint,omitempty"`
	Enabled        *bool          `cbor:"9,keyasint,omitempty"`
	Plan           *string        `cbor:"10,keyasint,omitempty"`
	Overrides      *Overrides     `cbor:"11,keyasint,omitempty"`
	Billing        *string        `cbor:"12,keyasint,omitempty"`
	OldBilling     string         `cbor:"13,keyasint,omitempty"` // that Billing was derived from
	// BillingDeadline is the first end of a period that was running when Billing was derived, in Unix seconds. 0 means none.
	BillingDeadline int64 `cbor:"14,keyasint,omitempty" level:"9"`
}

// onlyDisables reports whether c disables the owner and sets nothing else.
func (c UpdateOwner) onlyDisables() bool {
	return c.Enabled != nil && !*c.Enabled &&
		c.Name == nil && c.Metadata == nil && c.MetadataPatch == nil && c.Plan == nil && c.Overrides == nil && c.Billing == nil
}

// ImportOwners applies each row whose owner has no record or is deleted. Result.Rows is as for ImportAccounts, but it ends
// early if the entry has no room for the other rows.
type ImportOwners struct {
	Rows []UpdateOwner `cbor:"1,keyasint"` // 1 to 512
}

// DeleteOwner ends all keys of an owner at once, and erases all but the billing day. One entry can mark only some hundred keys as revoked.
// If others remain, Result.Outcome is OutcomeMore, and Prune or a DeleteOwner with Continue goes on. Refused with CodeForbidden,
// CodeNotFound or CodePreconditionFailed.
type DeleteOwner struct {
	OrganizationID string       `cbor:"1,keyasint"`
	Owner          string       `cbor:"2,keyasint"`
	Actor          Actor        `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
	IfMatch        []string     `cbor:"5,keyasint"`
	KeepUntil      int64        `cbor:"6,keyasint"`
	Continue       bool         `cbor:"7,keyasint"` // begins no deletion, so it needs only the ids
}

// OutcomeMore means that a command has done only one step of its work. The command says what does the rest.
const OutcomeMore = "more"

// SetOrgTerms changes the fields of an organization that are set. Only operators propose it. Refused with CodeNotFound, or with
// CodeConflict if it would disable the default organization.
type SetOrgTerms struct {
	OrganizationID string       `cbor:"1,keyasint"`
	Seller         *bool        `cbor:"2,keyasint"`
	Overrides      *Overrides   `cbor:"3,keyasint"`
	Audit          []AuditEvent `cbor:"4,keyasint"`
	Disabled       *bool        `cbor:"130,keyasint,omitempty" level:"13"`
}

func (UpdateOwner) CommandType() uint16  { return TypeUpdateOwner }
func (ImportOwners) CommandType() uint16 { return TypeImportOwners }
func (DeleteOwner) CommandType() uint16  { return TypeDeleteOwner }
func (SetOrgTerms) CommandType() uint16  { return TypeSetOrgTerms }

// OwnerLevel is the cluster's level from which owners have records and organizations can be sellers.
const OwnerLevel = Level5

// Owner is a customer of an organization. An owner that exists only on keys has no record, which means the zero values.
type Owner struct {
	OrganizationID string `cbor:"1,keyasint"`
	ID             string `cbor:"2,keyasint"` // as in APIKey.Owner
	// Version is the index of the log entry that changed the record last.
	Version   uint64    `cbor:"3,keyasint,omitempty"`
	Name      string    `cbor:"4,keyasint,omitempty"`
	Metadata  Metadata  `cbor:"5,keyasint,omitempty"` // is left out of the record
	Disabled  bool      `cbor:"6,keyasint,omitempty"`
	Plan      string    `cbor:"7,keyasint,omitempty"`
	Overrides Overrides `cbor:"8,keyasint,omitempty"`
	Billing   string    `cbor:"9,keyasint,omitempty"` // a calendar.Billing
	// KeepUntil is set if the owner is deleted. The record keeps the billing day until then, in case the owner comes back.
	KeepUntil int64 `cbor:"11,keyasint,omitempty"`
	// Revoking is true while a deletion has not reached all keys. They count as revoked already.
	Revoking bool `cbor:"12,keyasint,omitempty"`
}

// Deleted reports whether the record is what remains of a deleted owner.
func (o *Owner) Deleted() bool { return o.KeepUntil != 0 }

// ETag returns the entity tag of the record's version, with its quotes.
func (o *Owner) ETag() string { return `"` + strconv.FormatUint(o.Version, 10) + `"` }

// OwnerTerms is the part of an Owner that decides the limits of its keys.
type OwnerTerms struct {
	Plan      string
	Overrides Overrides
	Billing   calendar.Billing
}

// Terms returns what applies to the owner's keys. o may be nil. If org is no longer a seller, only the billing day still applies,
// because another day would begin new quotas.
func (o *Owner) Terms(org *Organization) OwnerTerms {
	if o == nil {
		return OwnerTerms{}
	}
	t := OwnerTerms{Billing: calendar.Billing(o.Billing)}
	if org.Seller {
		t.Plan, t.Overrides = o.Plan, o.Overrides
	}
	return t
}

// Override replaces the limit of a policy for one owner or organization.
type Override struct {
	Policy    string
	Limit     int64
	ExpiresAt int64 // Unix milliseconds; 0: never
}

// Overrides is a list of overrides as text, so that a cached key can hold it. A zero byte ends each field of each override.
type Overrides string

// NewOverrides returns a list as Overrides. The names must not contain zero bytes.
func NewOverrides(list ...Override) Overrides {
	var b []byte
	for _, o := range list {
		b = fmt.Appendf(b, "%s\x00%d\x00%d\x00", o.Policy, o.Limit, o.ExpiresAt)
	}
	return Overrides(b)
}

// All returns the overrides, expired ones too.
func (list Overrides) All() (all []Override) {
	for list != "" {
		all = append(all, list.next())
	}
	return all
}

// Limit returns the limit that replaces a policy's at a time in Unix milliseconds. It allocates nothing.
func (list Overrides) Limit(policy string, now int64) (limit int64, ok bool) {
	for list != "" {
		if o := list.next(); o.Policy == policy && (o.ExpiresAt == 0 || now < o.ExpiresAt) {
			return o.Limit, true
		}
	}
	return 0, false
}

// next takes the first override off the list. A malformed number counts as 0.
func (list *Overrides) next() (o Override) {
	policy, rest, _ := strings.Cut(string(*list), "\x00")
	limit, rest, _ := strings.Cut(rest, "\x00")
	end, rest, _ := strings.Cut(rest, "\x00")
	o.Policy, *list = policy, Overrides(rest)
	o.Limit, _ = strconv.ParseInt(limit, 10, 64)
	o.ExpiresAt, _ = strconv.ParseInt(end, 10, 64)
	return o
}
