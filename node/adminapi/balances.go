package adminapi

import (
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/operator"
)

// The calls about prepaid balances.
var (
	ListBalances       = get[operator.Page[prepaid.Balance]]("/v1/balances", Read, prepaid.ListQuery...)
	CreateBalance      = post[NewBalanceRequest, prepaid.Balance]("/v1/balances", Operate)
	GetBalance         = get[prepaid.Balance]("/v1/balances/{balance}", Read)
	UpdateBalance      = post[BalanceRequest, prepaid.Balance]("/v1/balances/{balance}", Operate)
	DeleteBalance      = post[NoteRequest, struct{}]("/v1/balances/{balance}/delete", Operate)
	ListBalanceEntries = get[operator.Page[prepaid.Entry]]("/v1/balances/{balance}/entries", Read, "limit", "cursor")
	CreateGrant        = post[GrantRequest, operator.Granted]("/v1/balances/{balance}/grants", Operate)
	RevokeGrant        = post[NoteRequest, prepaid.Balance]("/v1/balances/{balance}/grants/{grant}/revoke", Operate)
	ClearBalance       = post[NoteRequest, prepaid.Balance]("/v1/balances/{balance}/clear", Operate)
)

// NewBalanceRequest is the body of [CreateBalance].
type NewBalanceRequest struct {
	prepaid.NewBalance
	NoteRequest
}

// BalanceRequest is the body of [UpdateBalance].
type BalanceRequest struct {
	prepaid.Fields
	NoteRequest
}

// GrantRequest is the body of [CreateGrant].
type GrantRequest struct {
	prepaid.NewGrant
	NoteRequest
}
