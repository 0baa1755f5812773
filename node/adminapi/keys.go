package adminapi

import (
	"sluice/authapi/account/organization"
	"sluice/authapi/check/keycheck"
	"sluice/authapi/operator"
)

// The calls about API keys. The wildcard {key} is a key's id, or the SHA-256 of the key in hexadecimal digits.
var (
	ListKeys    = get[operator.Page[operator.Key]]("/v1/keys", Read, keyListQuery...)
	GetKey      = get[operator.Key]("/v1/keys/{key}", Read)
	CreateKey   = post[operator.KeyRequest, operator.Key]("/v1/keys", Operate)
	VerifyKey   = post[keycheck.Request, keycheck.Answer]("/v1/keys/verify", Read)
	EnableKey   = post[NoteRequest, operator.Key]("/v1/keys/{key}/enable", Operate)
	DisableKey  = post[NoteRequest, operator.Key]("/v1/keys/{key}/disable", Operate)
	RotateKey   = post[RotateKeyRequest, operator.Key]("/v1/keys/{key}/rotate", Operate)
	RevokeKey   = post[NoteRequest, operator.Key]("/v1/keys/{key}/revoke", Operate)
	RestoreKeys = post[RestoreKeysRequest, operator.RestoredKeys]("/v1/keys/{key}/restore", Operate)
	SetKeyLimit = post[KeyLimitRequest, operator.Key]("/v1/keys/{key}/limit", Operate)
	RevokeKeys  = post[NoteRequest, operator.RevokedKeys]("/v1/organizations/{organization}/revoke-keys", Operate)

	ReinstateKey  = post[NoteRequest, operator.Key]("/v1/keys/{key}/reinstate", Operate)
	ReinstateKeys = post[ReinstateKeysRequest, operator.ReinstatedKeys]("/v1/organizations/{organization}/reinstate-keys", Operate)
)

var keyListQuery = append([]string{"above_plan", "organization_id", "owner", "prefix", "enabled", "disabled_by", "changed_since", "metadata"}, pageQuery...)

// RotateKeyRequest is the body of [RotateKey].
type RotateKeyRequest struct {
	GracePeriodSeconds int64 `json:"grace_period_seconds"`
	NoteRequest
}

// RestoreKeysRequest is the body of [RestoreKeys].
type RestoreKeysRequest struct {
	Before string `json:"before"`
}

// ReinstateKeysRequest is the body of [ReinstateKeys].
type ReinstateKeysRequest struct {
	Since string `json:"since"`
	NoteRequest
}

// KeyLimitRequest is the body of [SetKeyLimit]. It has either RateLimit or None.
type KeyLimitRequest struct {
	RateLimit organization.RateLimitBody `json:"rate_limit,omitzero"`
	None      bool                       `json:"none,omitempty"` // removes the key's own limit
	Note      string                     `json:"note,omitempty"` // for the audit log, at most 500 bytes
}
