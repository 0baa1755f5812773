package admin

import (
	"net/http"

	"sluice/authapi"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/operator"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func balanceRoutes(api *authapi.Server) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.ListBalances, func(r *http.Request) (operator.Page[prepaid.Balance], error) {
			return api.Balances.List(r.Context(), r.URL.Query().Get)
		}),
		adminhttp.JSON(adminapi.CreateBalance, func(r *http.Request, in adminapi.NewBalanceRequest) (prepaid.Balance, error) {
			return api.Balances.Create(r.Context(), adminhttp.Operator(r), &in.NewBalance, in.Note)
		}),
		adminhttp.Get(adminapi.GetBalance, func(r *http.Request) (prepaid.Balance, error) {
			return api.Balances.Get(r.Context(), r.PathValue("balance"))
		}),
		adminhttp.JSON(adminapi.UpdateBalance, func(r *http.Request, in adminapi.BalanceRequest) (prepaid.Balance, error) {
			return api.Balances.Update(r.Context(), adminhttp.Operator(r), r.PathValue("balance"), &in.Fields, in.Note)
		}),
		adminhttp.JSON(adminapi.DeleteBalance, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.Balances.Delete(r.Context(), adminhttp.Operator(r), r.PathValue("balance"), in.Note)
		}),
		adminhttp.Get(adminapi.ListBalanceEntries, func(r *http.Request) (operator.Page[prepaid.Entry], error) {
			return api.Balances.Entries(r.Context(), r.PathValue("balance"), r.URL.Query().Get)
		}),
		adminhttp.JSON(adminapi.CreateGrant, func(r *http.Request, in adminapi.GrantRequest) (operator.Granted, error) {
			return api.Balances.Grant(r.Context(), adminhttp.Operator(r), r.PathValue("balance"), &in.NewGrant, in.Note)
		}),
		adminhttp.JSON(adminapi.RevokeGrant, func(r *http.Request, in adminapi.NoteRequest) (prepaid.Balance, error) {
			return api.Balances.Revoke(r.Context(), adminhttp.Operator(r), r.PathValue("balance"), r.PathValue("grant"), in.Note)
		}),
		adminhttp.JSON(adminapi.ClearBalance, func(r *http.Request, in adminapi.NoteRequest) (prepaid.Balance, error) {
			return api.Balances.Clear(r.Context(), adminhttp.Operator(r), r.PathValue("balance"), in.Note)
		}),
	}
}
