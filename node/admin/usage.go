package admin

import (
	"io"
	"log/slog"
	"net/http"
	"time"

	"sluice/authapi"
	"sluice/authapi/billing/usage"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func usageRoutes(api *authapi.Server, log *slog.Logger) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Raw(adminapi.GetUsage, func(w http.ResponseWriter, r *http.Request) error {
			return writeUsage(w, r, api.Usage, log)
		}),
		adminhttp.Get(adminapi.GetPeriods, func(r *http.Request) (*usage.Periods, error) {
			return api.Usage.Periods(r.Context(), usageRequest(r))
		}),
		adminhttp.Get(adminapi.GetTopUsage, func(r *http.Request) (*usage.Top, error) {
			return api.Usage.Top(r.Context(), usageRequest(r))
		}),
	}
}

func usageRequest(r *http.Request) usage.Request {
	query := r.URL.Query()
	return usage.Request{Organization: query.Get("organization_id"), Query: query.Get, Has: query.Has, Accept: r.Header.Get("Accept")}
}

// writeUsage answers with a report, or streams an export if the caller asks for one.
func writeUsage(w http.ResponseWriter, r *http.Request, service *usage.Service, log *slog.Logger) error {
	if err := adminhttp.CheckQuery(r, adminapi.GetUsage.Endpoint.Query); err != nil {
		return err
	}
	report, export, err := service.Report(r.Context(), usageRequest(r))
	if export == nil {
		if err != nil {
			return err
		}
		return adminhttp.Answer(w, report)
	}
	defer export.Close()
	for name, value := range export.Header {
		w.Header().Set(name, value)
	}
	export.Proceed = func() error {
		return http.NewResponseController(w).SetWriteDeadline(time.Now().Add(adminhttp.WriteTimeout))
	}
	if _, err := io.Copy(w, export); err != nil {
		log.Warn("usage export broken off", "component", "admin", "error", err)
		panic(http.ErrAbortHandler) // so that what the client has does not look complete
	}
	return nil
}
