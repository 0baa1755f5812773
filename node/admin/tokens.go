package admin

import (
	"net/http"

	"sluice/authapi"
)

// TokenCheck is the body of POST /v1/tokens/check.
type TokenCheck struct {
	Credential string `json:"credential"` // an API key or an access token
}

// tokenCalls are the calls below /v1/tokens.
type tokenCalls struct{ server *Server }

func (t tokenCalls) checkToken(_ *http.Request, in TokenCheck) (any, error) {
	return t.server.api.CheckCredential(in.Credential)
}

func (t tokenCalls) revokeToken(r *http.Request, in authapi.TokenRevocation) (any, error) {
	return t.server.api.RevokeToken(r.Context(), operatorOf(r), in)
}

func (t tokenCalls) listRevokedTokens(r *http.Request) (any, error) {
	return t.server.api.ListRevokedTokens(r.URL.Query().Get)
}
