package admin

import (
	"net/http"

	"sluice/authapi"
)

// TokenCheck is the body of POST /v1/tokens/check.
type TokenCheck struct {
	Credential string `json:"credential"` // an API key or an access token
}

func (a *Server) checkToken(_ *http.Request, in TokenCheck) (any, error) {
	return a.api.CheckCredential(in.Credential)
}

func (a *Server) revokeToken(r *http.Request, in authapi.TokenRevocation) (any, error) {
	return a.api.RevokeToken(r.Context(), operatorOf(r), in)
}

func (a *Server) listRevokedTokens(r *http.Request) (any, error) {
	return a.api.ListRevokedTokens(r.URL.Query().Get)
}
