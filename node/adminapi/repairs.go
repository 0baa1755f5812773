package adminapi

import (
	"sluice/authapi/account/organization"
	"sluice/authapi/operator"
)

// The calls with which operators do what members can do, and delete accounts.
var (
	CreateOrganization   = post[NameRequest, operator.Organization]("/v1/organizations", Operate)
	RenameOrganization   = post[NameRequest, operator.Organization]("/v1/organizations/{organization}", Operate)
	TransferOrganization = post[TransferRequest, operator.Organization]("/v1/organizations/{organization}/transfer", Operate)
	DeleteOrganization   = post[NoteRequest, struct{}]("/v1/organizations/{organization}/delete", Operate)
	DeleteUser           = post[NoteRequest, operator.User]("/v1/users/{user}/delete", Operate)

	AddOrgMember    = post[MemberRequest, operator.Member]("/v1/organizations/{organization}/members", Operate)
	UpdateOrgMember = post[RoleRequest, operator.Member]("/v1/organizations/{organization}/members/{user}", Operate)
	RemoveOrgMember = post[NoteRequest, struct{}]("/v1/organizations/{organization}/members/{user}/remove", Operate)

	ListInvitations    = get[operator.Page[organization.InvitationBody]]("/v1/organizations/{organization}/invitations", Read, "limit", "cursor", "include_ended")
	WithdrawInvitation = post[NoteRequest, struct{}]("/v1/organizations/{organization}/invitations/{user}/withdraw", Operate)

	UpdateKey = post[UpdateKeyRequest, operator.Key]("/v1/keys/{key}", Operate)
	CountKeys = get[organization.KeyStats]("/v1/organizations/{organization}/key-stats", Read)
)

// NameRequest is the body of [CreateOrganization] and [RenameOrganization].
type NameRequest struct {
	Name string `json:"name"`
	NoteRequest
}

// TransferRequest is the body of [TransferOrganization].
type TransferRequest struct {
	User string `json:"user"` // id, user name or e-mail address
	NoteRequest
}

// RoleRequest is the body of [UpdateOrgMember].
type RoleRequest struct {
	Role string `json:"role"`
	NoteRequest
}

// MemberRequest is the body of [AddOrgMember].
type MemberRequest struct {
	User string `json:"user"` // id, user name or e-mail address
	RoleRequest
}

// UpdateKeyRequest is the body of [UpdateKey].
type UpdateKeyRequest struct {
	organization.UpdateKeyRequest
	NoteRequest
}
