package state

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
