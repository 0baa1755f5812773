package admin

import (
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/operator"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func repairRoutes(api *operator.Service) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.JSON(adminapi.CreateOrganization, func(r *http.Request, in adminapi.NameRequest) (operator.Organization, error) {
			return api.CreateOrganization(r.Context(), adminhttp.Operator(r), in.Name, in.Note)
		}),
		adminhttp.JSON(adminapi.RenameOrganization, func(r *http.Request, in adminapi.NameRequest) (operator.Organization, error) {
			return api.RenameOrganization(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Name, in.Note)
		}),
		adminhttp.JSON(adminapi.TransferOrganization, func(r *http.Request, in adminapi.TransferRequest) (operator.Organization, error) {
			return api.TransferOrganization(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.User, in.Note)
		}),
		adminhttp.JSON(adminapi.DeleteOrganization, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.DeleteOrganization(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Note)
		}),
		adminhttp.JSON(adminapi.DeleteUser, func(r *http.Request, in adminapi.NoteRequest) (operator.User, error) {
			return api.DeleteUser(r.Context(), adminhttp.Operator(r), r.PathValue("user"), in.Note)
		}),
		adminhttp.JSON(adminapi.AddOrgMember, func(r *http.Request, in adminapi.MemberRequest) (operator.Member, error) {
			return api.AddMember(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.User, in.Role, in.Note)
		}),
		adminhttp.JSON(adminapi.UpdateOrgMember, func(r *http.Request, in adminapi.RoleRequest) (operator.Member, error) {
			return api.SetRole(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), r.PathValue("user"), in.Role, in.Note)
		}),
		adminhttp.JSON(adminapi.RemoveOrgMember, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.RemoveMember(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), r.PathValue("user"), in.Note)
		}),
		adminhttp.JSON(adminapi.WithdrawInvitation, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.WithdrawInvitation(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), r.PathValue("user"), in.Note)
		}),
		adminhttp.JSON(adminapi.UpdateKey, func(r *http.Request, in adminapi.UpdateKeyRequest) (operator.Key, error) {
			return api.UpdateKeyIf(r.Context(), adminhttp.Operator(r), r.PathValue("key"), r.Header.Get("If-Match"), in.UpdateKeyRequest, in.Note)
		}),
		adminhttp.Get(adminapi.ListInvitations, func(r *http.Request) (operator.Page[organization.InvitationBody], error) {
			return api.ListInvitations(r.PathValue("organization"), r.URL.Query().Get)
		}),
		adminhttp.Get(adminapi.CountKeys, func(r *http.Request) (organization.KeyStats, error) {
			return api.CountKeys(r.PathValue("organization"))
		}),
	}
}
