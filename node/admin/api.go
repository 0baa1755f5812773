package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/web"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

const (
	// maxAdminBody bounds the body of a call; the largest sensible one is some hundred bytes.
	maxAdminBody = 64 << 10
	// adminChangeTimeout bounds a call that changes something: a node that leaves drains first.
	adminChangeTimeout = 10 * time.Minute
)

// adminProblemOf maps an error to its answer. listed is false for an unexpected error, which the caller should log.
func adminProblemOf(err error) (p *web.AdminProblem, listed bool) {
	var own *web.AdminProblem
	var refused *peer.RefusedError
	var refusal *state.Refusal
	var public *authapi.Problem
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
	case errors.Is(err, state.ErrOverloaded):
		return web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", "too many such calls are under way; try again"), true
	case errors.As(err, &refused):
		return web.NewAdminProblem(http.StatusConflict, "conflict", refused.Reason), true
	case errors.As(err, &refusal) && refusal.Code != state.CodeInvalid:
		return web.NewAdminProblem(http.StatusConflict, "conflict", "the cluster refused it: "+refusal.Code), true
	case errors.Is(err, peer.ErrNotLeader), errors.Is(err, state.ErrUnavailable), errors.Is(err, peer.ErrNotSent), errors.Is(err, peer.ErrNoAddress):
		return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", "nothing was changed: "+peer.RootCause(err).Error()), true
	case errors.Is(err, state.ErrUnknown), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", "the outcome is unknown; check the current state before you retry the call: "+peer.RootCause(err).Error()), true
	}
	return web.NewAdminProblem(http.StatusInternalServerError, "internal_error", "the node's log says more"), false
}

// anyQuery is for calls that check their query themselves.
const anyQuery = "*"

// read is a call that changes nothing and takes these query parameters. What fn returns is the answer's JSON.
func (a *Server) read(fn func(r *http.Request) (any, error), query ...string) http.Handler {
	return readCall{query, func(w http.ResponseWriter, r *http.Request) {
		if p := checkQuery(r, query); p != nil {
			a.refuse(w, p)
			return
		}
		answer, err := fn(r)
		a.answer(w, r, answer, err)
	}}
}

// readCall and changeCall are handlers that tell what they take: query parameters, or a body of type T. The list of calls in
// docs/commands.md is made from them.
type (
	readCall struct {
		query []string
		http.HandlerFunc
	}
	changeCall[T any] struct{ http.HandlerFunc }
)

// checkQuery refuses parameters that a call does not take, and those that are there twice. It returns nil if there is none.
func checkQuery(r *http.Request, known []string) *web.AdminProblem {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "the query cannot be read: write % as %25 and ; as %3B")
	}
	if slices.Contains(known, anyQuery) {
		return nil
	}
	for name, values := range query {
		var detail string
		switch {
		case !slices.Contains(known, name):
			detail = name + " is not known"
		case len(values) > 1:
			detail = name + " occurs twice"
		case values[0] == "" && (strings.HasSuffix(name, "_id") || slices.Contains([]string{"actor", "subject", "owner", "prefix", "metadata", "enabled"}, name)):
			detail = name + " is empty: leave the parameter out to select all"
		default:
			continue
		}
		return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", detail)
	}
	return nil
}

// adminChange returns the handler of a call that changes something. The body must be exactly one JSON object of type T. A browser
// needs a CORS preflight to send JSON across origins, and this listener grants none.
func adminChange[T any](a *Server, fn func(ctx context.Context, in T) (any, error)) http.Handler {
	return adminChangeOf(a, func(r *http.Request, in T) (any, error) { return fn(r.Context(), in) })
}

// adminChangeOf is adminChange for a call that looks at its path or its caller too. The request's context ends when the
// call's time is up.
func adminChangeOf[T any](a *Server, fn func(r *http.Request, in T) (any, error)) http.Handler {
	return adminChangeUpTo(a, maxAdminBody, fn)
}

// adminChangeUpTo is adminChangeOf for a body of up to most bytes, a multiple of 1 KiB.
func adminChangeUpTo[T any](a *Server, most int64, fn func(r *http.Request, in T) (any, error)) http.Handler {
	return changeCall[T]{func(w http.ResponseWriter, r *http.Request) {
		kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
		if err != nil || kind != "application/json" {
			a.refuse(w, web.NewAdminProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", "the body must be application/json"))
			return
		}
		var in T
		decoder := json.NewDecoder(http.MaxBytesReader(w, r.Body, most))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&in)
		var tooLarge *http.MaxBytesError
		switch {
		case errors.As(err, &tooLarge):
			a.refuse(w, web.NewAdminProblem(http.StatusRequestEntityTooLarge, "body_too_large", fmt.Sprintf("the body is longer than %d KiB", most>>10)))
			return
		case err != nil:
			a.refuse(w, web.NewAdminProblem(http.StatusBadRequest, "invalid_json", strings.TrimPrefix(err.Error(), "json: ")))
			return
		}
		if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
			a.refuse(w, web.NewAdminProblem(http.StatusBadRequest, "invalid_json", "the body holds more than one JSON object"))
			return
		}
		// The listener's own time-outs are for reads.
		control := http.NewResponseController(w)
		if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Now().Add(adminChangeTimeout+10*time.Second))); err != nil {
			a.answer(w, r, nil, err)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), adminChangeTimeout)
		defer cancel()
		answer, err := fn(r.WithContext(ctx), in)
		a.answer(w, r, answer, err)
	}}
}

// compact marks an answer that indentation would make several times larger.
type compact struct{ value any }

func (a *Server) answer(w http.ResponseWriter, r *http.Request, v any, err error) {
	var text []byte
	if c, ok := v.(compact); ok && err == nil {
		text, err = json.Marshal(c.value)
	} else if err == nil {
		text, err = json.MarshalIndent(v, "", "  ")
	}
	if err != nil {
		p, listed := adminProblemOf(err)
		if !listed {
			a.log.Error("admin call failed", "component", "admin", "method", r.Method, "path", routePath(r), "error", err)
		}
		a.refuse(w, p)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	w.Write(append(text, '\n'))
}

func (a *Server) refuse(w http.ResponseWriter, p *web.AdminProblem) {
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
