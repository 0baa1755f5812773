package admin

import (
	"net/http"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// warnEarly adds a warning to the response, and sends it at once if the client has asked for that.
func warnEarly(w http.ResponseWriter, r *http.Request, warning string) {
	w.Header().Add(adminapi.WarningHeader, warning)
	if r.Header.Get(adminapi.EarlyWarningsHeader) == "1" && r.ProtoAtLeast(1, 1) {
		w.WriteHeader(http.StatusEarlyHints)
	}
}

// progressOf returns a function that tells the client of each new step, if the client has asked for that.
func progressOf(w http.ResponseWriter, r *http.Request) func(step string) {
	last := ""
	return func(step string) {
		if step == last || r.Header.Get(adminapi.ProgressHeader) != "1" || !r.ProtoAtLeast(1, 1) {
			return
		}
		last = step
		w.Header().Set(adminapi.ProgressHeader, step)
		w.WriteHeader(http.StatusEarlyHints)
		w.Header().Del(adminapi.ProgressHeader)
	}
}

// withWarnings puts a call's warnings into the headers of its response.
func (a *Server) withWarnings(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		return next(w, r.WithContext(operator.WithWarnings(r.Context(), a.cfg.API.Operator, web.WarningWriter(w.Header().Add))))
	}
}
