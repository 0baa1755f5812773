package adminapi

import (
	"sluice/authapi/billing/owner"
	"sluice/authapi/operator"
)

// The calls about sellers and their customers.
var (
	SetSeller    = post[SellerRequest, operator.Organization]("/v1/organizations/{organization}/seller", Operate)
	SetOverrides = post[OverridesRequest, operator.Organization]("/v1/organizations/{organization}/overrides", Operate)
	ListOwners   = get[owner.Page]("/v1/organizations/{organization}/owners", Read, owner.PageQuery...)
	GetOwner     = get[owner.Detail]("/v1/organizations/{organization}/owners/{owner}", Read)
	UpdateOwner  = post[OwnerRequest, owner.Detail]("/v1/organizations/{organization}/owners/{owner}", Operate)
	DeleteOwner  = post[NoteRequest, struct{}]("/v1/organizations/{organization}/owners/{owner}/delete", Operate)
)

// The calls that suspend an organization, and end its suspension.
var (
	DisableOrganization = post[SuspensionRequest, operator.Suspension]("/v1/organizations/{organization}/disable", Operate)
	EnableOrganization  = post[NoteRequest, operator.Organization]("/v1/organizations/{organization}/enable", Operate)
)

// SuspensionRequest is the body of [DisableOrganization].
type SuspensionRequest struct {
	DryRun bool `json:"dry_run,omitempty"`
	NoteRequest
}

// SellerRequest is the body of [SetSeller].
type SellerRequest struct {
	Seller *bool `json:"seller"` // required
	NoteRequest
}

// OverridesRequest is the body of [SetOverrides].
type OverridesRequest struct {
	Overrides []owner.Override `json:"overrides"` // required; replaces all
	NoteRequest
}

// OwnerRequest is the body of [UpdateOwner].
type OwnerRequest struct {
	owner.Fields
	NoteRequest
}
