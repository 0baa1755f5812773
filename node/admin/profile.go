package admin

import (
	"context"
	"net/http"
	"net/http/pprof"
	"time"

	"sluice/node/privilege"
)

// maxProfileTime bounds what a profile may take, its own seconds included.
const maxProfileTime = 5 * time.Minute

// profile serves a handler of net/http/pprof with a longer deadline. Profiles reveal memory and the command line, so they require
// the role operate.
func (a *Server) profile(serve http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxProfileTime)); err != nil {
			a.answer(w, r, nil, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), maxProfileTime)
		defer cancel()
		w.Header().Set("Cache-Control", "no-store")
		// pprof looks up the server to compare the profile's time with its time-out, which does not hold here.
		serve(w, r.WithContext(context.WithValue(ctx, http.ServerContextKey, nil)))
	})
}

// profiles are the routes of net/http/pprof, whose index shows the named ones too.
func (a *Server) profiles() []adminRoute {
	return []adminRoute{
		{"GET /debug/pprof/", privilege.Operate, a.profile(pprof.Index)},
		{"GET /debug/pprof/cmdline", privilege.Operate, a.profile(pprof.Cmdline)},
		{"GET /debug/pprof/profile", privilege.Operate, a.profile(pprof.Profile)},
		{"GET /debug/pprof/symbol", privilege.Operate, a.profile(pprof.Symbol)},
		{"GET /debug/pprof/trace", privilege.Operate, a.profile(pprof.Trace)},
	}
}
