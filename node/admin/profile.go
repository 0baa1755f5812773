package admin

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// maxProfileTime bounds what a profile may take, its own seconds included.
const maxProfileTime = 5 * time.Minute

// profile returns the route of a handler of net/http/pprof.
func profile(call adminapi.Call[url.Values, io.Reader], serve http.HandlerFunc) adminhttp.Endpoint {
	return adminhttp.Raw(call, withProfileDeadline(func(w http.ResponseWriter, r *http.Request) error {
		// pprof looks up the server to compare the profile's time with its time-out, which does not hold here.
		serve(w, r.WithContext(context.WithValue(r.Context(), http.ServerContextKey, nil)))
		return nil
	}))
}

// withProfileDeadline gives a handler maxProfileTime instead of the listener's time-out.
func withProfileDeadline(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxProfileTime)); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(r.Context(), maxProfileTime)
		defer cancel()
		w.Header().Set("Cache-Control", "no-store")
		return next(w, r.WithContext(ctx))
	}
}
