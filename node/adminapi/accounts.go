package adminapi

import (
	"sluice/authapi/billing/usage"
	"sluice/authapi/edge"
	"sluice/authapi/operator"
)

// pageQuery holds the parameters that every searchable list takes.
var pageQuery = []string{"search", "limit", "cursor"}

// The calls about users and their sessions.
var (
	ListUsers      = get[operator.Page[operator.User]]("/v1/users", Read, pageQuery...)
	CreateUser     = post[UserRequest, operator.CreatedUser]("/v1/users", Operate)
	GetUser        = get[operator.User]("/v1/users/{user}", Read, "expand")
	DisableUser    = post[DisableRequest, operator.User]("/v1/users/{user}/disable", Operate)
	EnableUser     = post[NoteRequest, operator.User]("/v1/users/{user}/enable", Operate)
	ResetPassword  = post[PasswordRequest, operator.OneTimePassword]("/v1/users/{user}/password", Operate)
	IssueResetCode = post[struct{}, operator.ResetCode]("/v1/users/{user}/reset-code", Operate)
	SetEmail       = post[EmailRequest, operator.User]("/v1/users/{user}/email", Operate)
	ListSessions   = get[operator.Page[operator.Session]]("/v1/users/{user}/sessions", Read)
	EndSession     = post[NoteRequest, struct{}]("/v1/sessions/{session}/end", Operate)
)

// The calls about organizations.
var (
	ListOrganizations = get[operator.Page[operator.Organization]]("/v1/organizations", Read, append([]string{"largest"}, pageQuery...)...)
	GetOrganization   = get[operator.Organization]("/v1/organizations/{organization}", Read)
	ListMembers       = get[operator.Page[operator.Member]]("/v1/organizations/{organization}/members", Read, "limit", "cursor")
	SetPlan           = post[PlanRequest, operator.PlanChange]("/v1/organizations/{organization}/plan", Operate)
)

// The calls about access tokens, including those of other issuers.
var (
	CheckToken        = post[TokenCheck, edge.CredentialReport]("/v1/tokens/check", Read)
	RevokeToken       = post[operator.TokenRevocation, operator.RevokedToken]("/v1/tokens/revoke", Operate)
	ListRevokedTokens = get[operator.Page[operator.RevokedToken]]("/v1/tokens/revoked", Read, pageQuery...)
)

// The calls about use over time. They are those of the public API, for any organization or for all. If the caller asks
// GetUsage for a file, the answer is that file.
var (
	GetUsage    = get[*usage.Report]("/v1/usage", Read, append([]string{"organization_id"}, usage.ReportQuery...)...)
	GetPeriods  = get[*usage.Periods]("/v1/usage/periods", Read, append([]string{"organization_id"}, usage.PeriodsQuery...)...)
	GetTopUsage = get[*usage.Top]("/v1/usage/top", Read, append([]string{"organization_id"}, usage.TopQuery...)...)
)

// ListAuditEvents lists the audit log of all organizations, the newest event first.
var ListAuditEvents = get[operator.AuditPage]("/v1/audit", Read,
	"organization_id", "event", "actor", "subject", "about", "result", "request_id", "since", "until", "limit", "cursor")

// NoteRequest is the body of calls that need nothing but a reason.
type NoteRequest struct {
	Note string `json:"note,omitempty"` // for the audit log, at most 500 bytes
}

// UserRequest is the body of [CreateUser].
type UserRequest struct {
	Username string `json:"username"`
	Email    string `json:"email"`
	Verified bool   `json:"email_verified,omitempty"`
}

// DisableRequest is the body of [DisableUser].
type DisableRequest struct {
	Note           string `json:"note,omitempty"`
	KeepSellerKeys *bool  `json:"keep_seller_keys,omitempty"`
}

// ExpandSellerKeys is the value of the parameter expand with which [GetUser] counts the user's keys in sellers.
const ExpandSellerKeys = "seller_keys"

// EmailRequest is the body of [SetEmail].
type EmailRequest struct {
	Email    string `json:"email"`
	Verified bool   `json:"email_verified,omitempty"`
}

// PasswordRequest is the body of [ResetPassword]. It selects what is revoked together with the old password.
type PasswordRequest struct {
	UnlinkIdentities bool `json:"unlink_identities,omitempty"`
	RevokeAPIKeys    bool `json:"revoke_api_keys,omitempty"`
	RemoveFactor     bool `json:"remove_factor,omitempty"`
}

// PlanRequest is the body of [SetPlan].
type PlanRequest struct {
	Plan *string `json:"plan"` // of the configuration; "" for none
}

// TokenCheck is the body of [CheckToken].
type TokenCheck struct {
	Credential string `json:"credential"` // an API key or an access token
}
