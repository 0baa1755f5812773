package admin

import (
	"io"
	"net/http"
	"time"

	"sluice/authapi/usage"
)

// usageCalls are the calls about use over time. They are those of the public API, for any organization or for all.
type usageCalls struct{ *Server }

var (
	usageQuery    = append([]string{"organization_id"}, usage.ReportQuery...)
	usageTopQuery = append([]string{"organization_id"}, usage.TopQuery...)
)

func usageRequest(r *http.Request) usage.Request {
	query := r.URL.Query()
	return usage.Request{Organization: query.Get("organization_id"), Query: query.Get, Has: query.Has, Accept: r.Header.Get("Accept")}
}

func (a usageCalls) top(r *http.Request) (any, error) {
	return a.api.Usage().Top(r.Context(), usageRequest(r))
}

func (a usageCalls) report(w http.ResponseWriter, r *http.Request) {
	if p := checkQuery(r, usageQuery); p != nil {
		a.refuse(w, p)
		return
	}
	report, export, err := a.api.Usage().Report(r.Context(), usageRequest(r))
	if export == nil {
		a.answer(w, r, report, err)
		return
	}
	defer export.Close()
	for name, value := range export.Header {
		w.Header().Set(name, value)
	}
	export.Proceed = func() error {
		return http.NewResponseController(w).SetWriteDeadline(time.Now().Add(a.http.WriteTimeout))
	}
	if _, err := io.Copy(w, export); err != nil {
		a.log.Warn("usage export broken off", "component", "admin", "error", err)
		panic(http.ErrAbortHandler) // so that what the client has does not look complete
	}
}
