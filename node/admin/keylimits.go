package admin

import (
	"net/http"

	"sluice/authapi"
	"sluice/authapi/web"
)

// KeyLimitRequest is the body of POST /v1/keys/{key}/limit. It has either RateLimit or None.
type KeyLimitRequest struct {
	RateLimit authapi.KeyLimit `json:"rate_limit,omitzero"`
	None      bool             `json:"none,omitempty"` // removes the key's own limit
	Note      string           `json:"note,omitempty"` // for the audit log, at most 500 bytes
}

func (a *Server) setKeyLimit(r *http.Request, in KeyLimitRequest) (any, error) {
	if in.None != (in.RateLimit == authapi.KeyLimit{}) {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", `give either rate_limit with a limit and its window, or "none": true`)
	}
	return a.api.SetKeyLimit(r.Context(), operatorOf(r), r.PathValue("key"), in.RateLimit, in.Note)
}
