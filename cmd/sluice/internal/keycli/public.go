package keycli

import "sluice/node/adminapi"

// The calls of the public API that these commands make. Its OpenAPI document describes them.
var (
	publicListKeys    = adminapi.Endpoint{Pattern: "GET /api/v1/api-keys"}
	publicCreateKey   = adminapi.Endpoint{Pattern: "POST /api/v1/api-keys"}
	publicGetKey      = adminapi.Endpoint{Pattern: "GET /api/v1/api-keys/{id}"}
	publicUpdateKey   = adminapi.Endpoint{Pattern: "PATCH /api/v1/api-keys/{id}"}
	publicRevokeKey   = adminapi.Endpoint{Pattern: "DELETE /api/v1/api-keys/{id}"}
	publicRotateKey   = adminapi.Endpoint{Pattern: "POST /api/v1/api-keys/{id}/rotate"}
	publicRestoreKeys = adminapi.Endpoint{Pattern: "POST /api/v1/api-keys/restore"}
	publicVerifyKey   = adminapi.Endpoint{Pattern: "POST /api/v1/keys/verify"}
	publicUsage       = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/usage"}
	publicPeriods     = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/usage/periods"}
	publicTopUsage    = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/usage/top"}
	publicKeyStats    = adminapi.Endpoint{Pattern: "GET /api/v1/organizations/{id}/api-keys/stats"}
)
