package admin

import (
	"net/http"

	"sluice/authapi/web"
)

// KeyLimitRequest is the body of POST /v1/keys/{key}/limit. It has either RateLimit or None.
type KeyLimitRequest struct {
	RateLimit struct {
		Limit         int64 `json:"limit"`
		WindowSeconds int64 `json:"window_seconds"`
	} `json:"rate_limit,omitzero"`
	None bool   `json:"none,omitempty"` // removes the key's own limit
	Note string `json:"note,omitempty"` // for the audit log, at most 500 bytes
}

func (a *Server) setKeyLimit(r *http.Request, in KeyLimitRequest) (any, error) {
	limit, window := in.RateLimit.Limit, in.RateLimit.WindowSeconds
	if in.None != (limit == 0 && window == 0) {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", `give either rate_limit with limit and window_seconds, or "none": true`)
	}
	return a.api.SetKeyLimit(r.Context(), operatorOf(r), r.PathValue("key"), limit, window, in.Note)
}
