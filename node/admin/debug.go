package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/admin/diagnosis"
	"sluice/node/adminapi"
)

// debugArchive serves `sluice debug`.
func (a *Server) debugArchive(w http.ResponseWriter, r *http.Request) error {
	if err := adminhttp.CheckQuery(r, adminapi.Debug.Endpoint.Query); err != nil {
		return err
	}
	cpu, err := time.ParseDuration(cmp.Or(r.URL.Query().Get("cpu"), diagnosis.DefaultCPU.String()))
	if err != nil || cpu < 0 || cpu > diagnosis.MaxCPU {
		return web.Invalid("cpu", fmt.Sprintf("must be a duration from 0s to %v", diagnosis.MaxCPU))
	}
	// The audit log would need a majority.
	a.cfg.Log.Info("debug archive requested", "component", "admin", "operator", adminhttp.Operator(r).Name, "caller", r.RemoteAddr)
	w.Header().Set("Content-Type", "application/zip")
	if err := a.cfg.Diagnosis.WriteArchive(r.Context(), w, cpu); err != nil {
		a.cfg.Log.Warn("debug archive not sent", "component", "admin", "error", err)
	}
	return nil
}

// Views returns the server's status, readiness and metrics as files of an archive. The server need not listen.
func Views(a *Server) diagnosis.Sources {
	return diagnosis.Sources{
		"status.json": func(ctx context.Context, w io.Writer) error {
			status, err := a.status.Collect(ctx)
			if err != nil {
				return err
			}
			encoder := json.NewEncoder(w)
			encoder.SetIndent("", "  ")
			return encoder.Encode(status)
		},
		"readiness.txt": func(_ context.Context, w io.Writer) error {
			_, text := a.cfg.API.Readyz(func(parameter string) bool { return parameter == "verbose" })
			_, err := io.WriteString(w, text)
			return err
		},
		"metrics.txt": func(_ context.Context, w io.Writer) error {
			a.cfg.WriteMetrics(w)
			return nil
		},
	}
}
