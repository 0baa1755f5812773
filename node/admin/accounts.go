package admin

import (
	"net/http"

	"sluice/authapi"
	"sluice/authapi/web"
)

// The calls about users, organizations, signing keys and the audit log. Package authapi checks and performs them.

func (a *Server) findUser(r *http.Request) (any, error) {
	return a.api.FindUser(r.PathValue("user"))
}

func (a *Server) createUser(r *http.Request, in UserRequest) (any, error) {
	return a.api.CreateUser(r.Context(), operatorOf(r), in.Username, in.Email)
}

func (a *Server) setUserDisabled(disabled bool) func(r *http.Request, in UserStateRequest) (any, error) {
	return func(r *http.Request, in UserStateRequest) (any, error) {
		return a.api.SetUserDisabled(r.Context(), operatorOf(r), r.PathValue("user"), disabled, in.Note)
	}
}

func (a *Server) setOneTimePassword(r *http.Request, in PasswordRequest) (any, error) {
	return a.api.ResetPassword(r.Context(), operatorOf(r), r.PathValue("user"),
		authapi.Cleanup{Identities: in.UnlinkIdentities, APIKeys: in.RevokeAPIKeys})
}

func (a *Server) issueResetCode(r *http.Request, _ struct{}) (any, error) {
	return a.api.IssueResetCode(r.Context(), operatorOf(r), r.PathValue("user"))
}

func (a *Server) setPlan(r *http.Request, in PlanRequest) (any, error) {
	if in.Plan == nil {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", `plan is required; "" takes the plan away`)
	}
	return a.api.SetPlan(r.Context(), operatorOf(r), r.PathValue("organization"), *in.Plan)
}

func (a *Server) listUsers(r *http.Request) (any, error) {
	return a.api.ListUsers(r.URL.Query().Get)
}

func (a *Server) listOrganizations(r *http.Request) (any, error) {
	return a.api.ListOrganizations(r.URL.Query().Get)
}

func (a *Server) listSessions(r *http.Request) (any, error) {
	return a.api.ListSessions(r.PathValue("user"))
}

func (a *Server) endSession(r *http.Request, in NoteRequest) (any, error) {
	return struct{}{}, a.api.EndSession(r.Context(), operatorOf(r), r.PathValue("session"), in.Note)
}

func (a *Server) listKeys(r *http.Request) (any, error) {
	return a.api.ListKeys(r.URL.Query().Get)
}

func (a *Server) findKey(r *http.Request) (any, error) {
	return a.api.FindKey(r.PathValue("key"))
}

func (a *Server) revokeKey(r *http.Request, in NoteRequest) (any, error) {
	return a.api.RevokeKey(r.Context(), operatorOf(r), r.PathValue("key"), in.Note)
}

func (a *Server) revokeKeys(r *http.Request, in NoteRequest) (any, error) {
	return a.api.RevokeKeys(r.Context(), operatorOf(r), r.PathValue("organization"), in.Note)
}

func (a *Server) rotateSigningKey(r *http.Request, _ struct{}) (any, error) {
	return a.api.RotateSigningKey(r.Context(), operatorOf(r))
}

// pageQuery are the parameters of the lists of users, organizations and keys.
var pageQuery = []string{"search", "limit", "cursor"}

var auditQuery = []string{"organization_id", "event", "actor", "subject", "result", "request_id", "since", "until", "limit", "cursor"}

func (a *Server) auditLog(r *http.Request) (any, error) {
	query := r.URL.Query()
	page, err := a.api.AuditLog(query.Get)
	if id := query.Get("request_id"); err == nil && id != "" && query.Get("cursor") == "" {
		page.Data = append(a.refused(r.Context(), id), page.Data...)
	}
	return page, err
}

// NoteRequest is the body of calls that need nothing but a reason.
type NoteRequest struct {
	Note string `json:"note,omitempty"` // for the audit log, at most 500 bytes
}

// UserRequest is the body of POST /v1/users.
type UserRequest struct {
	Username string `json:"username"`
	Email    string `json:"email"`
}

// UserStateRequest is the body of POST /v1/users/{user}/disable and …/enable.
type UserStateRequest = NoteRequest

// PasswordRequest is the body of POST /v1/users/{user}/password. It selects what is revoked together with the old password.
type PasswordRequest struct {
	UnlinkIdentities bool `json:"unlink_identities,omitempty"`
	RevokeAPIKeys    bool `json:"revoke_api_keys,omitempty"`
}

// PlanRequest is the body of POST /v1/organizations/{organization}/plan.
type PlanRequest struct {
	Plan *string `json:"plan"` // of the configuration; "" for none
}
