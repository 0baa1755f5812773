package admin

import (
	"log/slog"
	"net/http"
	"slices"

	"sluice/authapi"
	"sluice/authapi/account"
	"sluice/authapi/edge"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// This file serves the operators' calls about users, sessions, organizations, API keys, tokens and their use.
//
// [accountRoutes] returns these calls. Each handler passes its request on to [authapi.Server], together with the operator's identity for
// the audit log. That server checks and performs the call. Nothing here knows about the nodes of the cluster.

// accountRoutes returns the calls about accounts with their handlers.
func accountRoutes(api *authapi.Server, log *slog.Logger) []adminhttp.Endpoint {
	return slices.Concat(userRoutes(api), organizationRoutes(api), ownerRoutes(api.Operator), balanceRoutes(api), tokenRoutes(api), keyRoutes(api),
		repairRoutes(api.Operator), usageRoutes(api, log))
}

func userRoutes(api *authapi.Server) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.ListUsers, func(r *http.Request) (operator.Page[operator.User], error) {
			return api.Operator.ListUsers(r.URL.Query().Get)
		}),
		adminhttp.JSON(adminapi.CreateUser, func(r *http.Request, in adminapi.UserRequest) (operator.CreatedUser, error) {
			return api.Operator.CreateUser(r.Context(), adminhttp.Operator(r), in.Username, in.Email, in.Verified)
		}),
		adminhttp.Get(adminapi.GetUser, func(r *http.Request) (operator.User, error) {
			switch r.URL.Query().Get("expand") {
			case "":
				return api.Operator.FindUser(r.PathValue("user"))
			case adminapi.ExpandSellerKeys:
				return api.Operator.FindUserWithKeys(r.PathValue("user"))
			}
			return operator.User{}, web.Invalid("expand", "must be "+adminapi.ExpandSellerKeys)
		}),
		adminhttp.JSON(adminapi.DisableUser, func(r *http.Request, in adminapi.DisableRequest) (operator.User, error) {
			return api.Operator.DisableUser(r.Context(), adminhttp.Operator(r), r.PathValue("user"), in.KeepSellerKeys, in.Note)
		}),
		adminhttp.JSON(adminapi.EnableUser, func(r *http.Request, in adminapi.NoteRequest) (operator.User, error) {
			return api.Operator.SetUserDisabled(r.Context(), adminhttp.Operator(r), r.PathValue("user"), false, in.Note)
		}),
		adminhttp.JSON(adminapi.ResetPassword, func(r *http.Request, in adminapi.PasswordRequest) (operator.OneTimePassword, error) {
			cleanup := account.Cleanup{Identities: in.UnlinkIdentities, APIKeys: in.RevokeAPIKeys, SecondFactor: in.RemoveFactor}
			return api.Operator.ResetPassword(r.Context(), adminhttp.Operator(r), r.PathValue("user"), cleanup)
		}),
		adminhttp.JSON(adminapi.IssueResetCode, func(r *http.Request, _ struct{}) (operator.ResetCode, error) {
			return api.Operator.IssueResetCode(r.Context(), adminhttp.Operator(r), r.PathValue("user"))
		}),
		adminhttp.JSON(adminapi.SetEmail, func(r *http.Request, in adminapi.EmailRequest) (operator.User, error) {
			if in.Verified {
				return api.Operator.SetVerifiedEmail(r.Context(), adminhttp.Operator(r), r.PathValue("user"), in.Email)
			}
			return api.Operator.SetEmail(r.Context(), adminhttp.Operator(r), r.PathValue("user"), in.Email)
		}),
		adminhttp.Get(adminapi.ListSessions, func(r *http.Request) (operator.Page[operator.Session], error) {
			return api.Operator.ListSessions(r.PathValue("user"))
		}),
		adminhttp.JSON(adminapi.EndSession, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.Operator.EndSession(r.Context(), adminhttp.Operator(r), r.PathValue("session"), in.Note)
		}),
	}
}

func organizationRoutes(api *authapi.Server) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.ListOrganizations, func(r *http.Request) (operator.Page[operator.Organization], error) {
			return api.Operator.ListOrganizations(r.URL.Query().Get)
		}),
		adminhttp.Get(adminapi.GetOrganization, func(r *http.Request) (operator.Organization, error) {
			return api.Operator.FindOrganization(r.PathValue("organization"))
		}),
		adminhttp.Get(adminapi.ListMembers, func(r *http.Request) (operator.Page[operator.Member], error) {
			return api.Operator.ListMembers(r.PathValue("organization"), r.URL.Query().Get)
		}),
		adminhttp.JSON(adminapi.SetPlan, func(r *http.Request, in adminapi.PlanRequest) (operator.PlanChange, error) {
			if in.Plan == nil {
				return operator.PlanChange{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", `plan is required; "" removes the plan`)
			}
			return api.Operator.SetPlan(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), *in.Plan)
		}),
	}
}

func tokenRoutes(api *authapi.Server) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.JSON(adminapi.CheckToken, func(_ *http.Request, in adminapi.TokenCheck) (edge.CredentialReport, error) {
			return api.Edge.CheckCredential(in.Credential)
		}),
		adminhttp.JSON(adminapi.RevokeToken, func(r *http.Request, in operator.TokenRevocation) (operator.RevokedToken, error) {
			if in.Subject != "" { // it selects all tokens of a user, and the other two select one
				if err := adminhttp.RefuseEmpty(r, "token", "token_id"); err != nil {
					return operator.RevokedToken{}, err
				}
			}
			return api.Operator.RevokeToken(r.Context(), adminhttp.Operator(r), in)
		}),
		adminhttp.Get(adminapi.ListRevokedTokens, func(r *http.Request) (operator.Page[operator.RevokedToken], error) {
			return api.Operator.ListRevokedTokens(r.URL.Query().Get)
		}),
		adminhttp.JSON(adminapi.RotateSigningKey, func(r *http.Request, _ struct{}) (operator.RotatedKey, error) {
			return api.Operator.RotateSigningKey(r.Context(), adminhttp.Operator(r))
		}),
	}
}
