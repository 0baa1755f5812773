package accountcli

import "sluice/node/adminapi"

// The calls of the public API that these commands make. Its OpenAPI document describes them.
var (
	publicCreateOrg          = adminapi.Endpoint{Pattern: "POST /api/v1/organizations"}
	publicGetOrg             = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}"}
	publicUpdateOrg          = adminapi.Endpoint{Pattern: "PATCH /api/v1/organizations/{id}"}
	publicDeleteOrg          = adminapi.Endpoint{Pattern: "DELETE /api/v1/organizations/{id}"}
	publicTransferOrg        = adminapi.Endpoint{Pattern: "POST /api/v1/organizations/{id}/transfer"}
	publicListMembers        = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/members"}
	publicAddMember          = adminapi.Endpoint{Pattern: "POST /api/v1/organizations/{id}/members"}
	publicUpdateMember       = adminapi.Endpoint{Pattern: "PATCH /api/v1/organizations/{id}/members/{user_id}"}
	publicRemoveMember       = adminapi.Endpoint{Pattern: "DELETE /api/v1/organizations/{id}/members/{user_id}"}
	publicListInvitations    = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/invitations"}
	publicWithdrawInvitation = adminapi.Endpoint{Pattern: "DELETE /api/v1/organizations/{id}/invitations/{user_id}"}
	publicListOwners         = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/owners"}
	publicGetOwner           = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/owners/{owner}"}
	publicUpdateOwner        = adminapi.Endpoint{Pattern: "PATCH /api/v1/organizations/{id}/owners/{owner}"}
	publicDeleteOwner        = adminapi.Endpoint{Pattern: "DELETE /api/v1/organizations/{id}/owners/{owner}"}
	publicListKeys           = adminapi.Endpoint{Pattern: "GET /api/v1/api-keys"}
	publicListBalances       = adminapi.Endpoint{Pattern: "GET /api/v1/balances"}
	publicMyInvitations      = adminapi.Endpoint{Pattern: "GET /api/v1/auth/me/invitations"}
	publicAcceptInvitation   = adminapi.Endpoint{Pattern: "POST /api/v1/auth/me/invitations/{id}/accept"}
	publicDeclineInvitation  = adminapi.Endpoint{Pattern: "DELETE /api/v1/auth/me/invitations/{id}"}
	publicListSessions       = adminapi.Endpoint{Pattern: "GET /api/v1/auth/sessions"}
	publicEndSession         = adminapi.Endpoint{Pattern: "DELETE /api/v1/auth/sessions/{id}"}
	publicAudit              = adminapi.Endpoint{Pattern: "GET /api/v1/audit-logs"}
)
