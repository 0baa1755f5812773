// Package adminhttp does what all admin endpoints have in common: it opens the listener, decides who may call,
// decodes requests, and writes responses and errors.
//
// Start with [Get] and [JSON], which give an endpoint of package adminapi its handler, and [NewMux], which serves such routes. The mux
// checks the endpoint's role before any handler runs, so no handler can forget to. [Operator] identifies the caller for the audit log.
//
// # Access
//
// [Access] decides which role a caller has. Probes and metrics are open, because Prometheus and load balancers must reach them.
// The API is protected, because it shows clients' addresses and changes the cluster. There are only two roles, read and operate:
// a caller that can restore a backup can do anything. A named token can also be limited to single endpoints.
//
// By default, local callers need no token, so that commands on the node work without a token file. A browser or a proxy on the
// same machine must not get that privilege. Therefore a local request must show no sign of either, and a change requires a content
// type that an HTML form cannot send. The console signs in with a token or a link, and then has a cookie (sessions.go).
//
// Refused requests are counted and logged, at most one line per second. They are not audited: with an entry in the replicated log
// for each, an unauthenticated client could fill every node's disk.
package adminhttp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	// WriteTimeout is the listener's time-out for writing an answer. Handlers that need longer extend their deadline.
	WriteTimeout = 30 * time.Second
	// ChangeTimeout bounds a call that changes something. It is long because a node that leaves drains first.
	ChangeTimeout = 10 * time.Minute
)

// Handler answers a call. If it returns an error, it must have written nothing: the mux then answers with a problem. The caller
// sees the text of a *web.AdminProblem and of the cluster's known errors. Any other error goes only to the log.
type Handler func(w http.ResponseWriter, r *http.Request) error

// Endpoint is an endpoint with its handler.
type Endpoint struct {
	adminapi.Endpoint
	Handler Handler
}

// Raw returns the route of a call whose handler reads the request and writes the answer itself.
func Raw[In, Out any](call adminapi.Call[In, Out], handler Handler) Endpoint {
	return Endpoint{Endpoint: call.Endpoint, Handler: handler}
}

// NewMux returns a handler that serves the routes, each only to callers who have its role.
func NewMux(access *Access, log *slog.Logger, routes []Endpoint) http.Handler {
	mux := http.NewServeMux()
	for _, route := range routes {
		mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
			if p := access.check(r, route.Role); p != nil {
				refuse(w, p)
				return
			}
			changes := new(replica.Changes)
			ctx := replica.WithChanges(withOperator(r.Context(), access.operator(r)), changes)
			err := route.Handler(w, r.WithContext(ctx))
			if err == nil {
				return
			}
			if consensus.Untouched(ctx, err) {
				err = fmt.Errorf("%w: %w", state.ErrUnavailable, err)
			}
			p, listed := problemOf(changes.Outcome(err))
			if w.Header().Get(adminapi.LevelRaisedHeader) != "" {
				p = new(*p) // a handler may return a shared one
				p.Detail = strings.Replace(p.Detail, web.NothingChanged, "only the cluster's level was raised", 1)
			}
			if !listed {
				log.Error("admin call failed", "component", "admin", "method", r.Method, "path", route.Path(), "error", err)
			}
			refuse(w, p)
		})
	}
	return withoutEmptySegments(mux)
}

// problemOf maps an error to its answer. listed is false for an unexpected error, which the caller should log.
func problemOf(err error) (p *web.AdminProblem, listed bool) {
	var own *web.AdminProblem
	var refused *peer.RefusedError
	var refusal *state.Refusal
	var public *web.Problem
	switch {
	case errors.As(err, &own):
		return own, true
	case errors.As(err, &public):
		detail := public.Detail
		if len(public.Errors) > 0 {
			var fields []string
			for _, f := range public.Errors {
				fields = append(fields, f.Field+" "+f.Detail)
			}
			detail = strings.Join(fields, "; ")
		}
		return web.NewAdminProblem(public.Status, public.Code, detail), true
	case errors.Is(err, state.ErrUnknown):
		return unknownOutcome(err), true
	case errors.Is(err, state.ErrOverloaded):
		return web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", "too many such requests are in progress; try again"), true
	case errors.As(err, &refused):
		return web.NewAdminProblem(http.StatusConflict, "conflict", refused.Reason), true
	case errors.As(err, &refusal) && refusal.Code != state.CodeInvalid:
		return web.NewAdminProblem(http.StatusConflict, "conflict", "the cluster refused it: "+refusal.Code), true
	case web.Unchanged(err):
		return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", web.NothingChanged+": "+peer.RootCause(err).Error()), true
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return unknownOutcome(err), true
	}
	return web.NewAdminProblem(http.StatusInternalServerError, "internal_error", "the node's log says more"), false
}

func unknownOutcome(err error) *web.AdminProblem {
	return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", web.OutcomeUnknown+": "+peer.RootCause(err).Error())
}

func refuse(w http.ResponseWriter, p *web.AdminProblem) {
	text, err := json.Marshal(p)
	if err != nil {
		text = []byte(`{"type":"about:blank","title":"Internal Server Error","status":500,"code":"internal_error"}`)
	}
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	switch p.Status {
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", `Bearer realm="sluice admin"`)
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	}
	w.WriteHeader(p.Status)
	w.Write(append(text, '\n'))
}
