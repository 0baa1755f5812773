package adminhttp

import (
	"bytes"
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

	"sluice/authapi/web"
	"sluice/node/adminapi"
)

// maxBody bounds the body of a call. The largest sensible one has some hundred bytes.
const maxBody = 64 << 10

// Get returns the route of a call that changes nothing. It refuses query parameters that the call does not declare.
func Get[Out any](call adminapi.Call[url.Values, Out], fn func(r *http.Request) (Out, error)) Endpoint {
	return get(call.Endpoint, func(r *http.Request) (any, error) { return fn(r) })
}

// get is the body of [Get]. It has no type parameters, so that it is compiled once and not for each call.
func get(e adminapi.Endpoint, fn func(r *http.Request) (any, error)) Endpoint {
	return Endpoint{Endpoint: e, Handler: func(w http.ResponseWriter, r *http.Request) error {
		if err := CheckQuery(r, e.Query); err != nil {
			return err
		}
		answer, err := fn(r)
		if err != nil {
			return err
		}
		return Answer(w, answer)
	}}
}

// ParseQuery returns the request's query, or a problem if a part of it cannot be read.
func ParseQuery(r *http.Request) (url.Values, error) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "the query cannot be read: write % as %25 and ; as %3B")
	}
	return query, nil
}

// CheckQuery refuses parameters that a call does not take, repeated parameters, and empty filters.
func CheckQuery(r *http.Request, known []string) error {
	query, err := ParseQuery(r)
	if err != nil {
		return err
	}
	for name, values := range query {
		var detail string
		switch {
		case !slices.Contains(known, name):
			detail = name + " is not known"
		case len(values) > 1:
			detail = name + " occurs twice"
		case values[0] == "" && (strings.HasSuffix(name, "_id") || slices.Contains([]string{"actor", "subject", "about", "owner", "prefix", "metadata", "enabled"}, name)):
			detail = name + " is empty: leave the parameter out to select all"
		default:
			continue
		}
		return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", detail)
	}
	return nil
}

// RequireType refuses a body that does not have this media type. Choose a type that an HTML form cannot send: a browser then
// needs a CORS preflight to send it across origins, and this listener grants none.
func RequireType(r *http.Request, mediaType string) error {
	if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || kind != mediaType {
		return web.NewAdminProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", "the body must be "+mediaType)
	}
	return nil
}

// JSON returns the route of a call whose body is exactly one JSON object. The context of the request that fn gets ends after
// [ChangeTimeout].
func JSON[In, Out any](call adminapi.Call[In, Out], fn func(r *http.Request, in In) (Out, error)) Endpoint {
	return JSONUpTo(call, maxBody, fn)
}

// JSONUpTo is [JSON] for a body of up to maxBytes, which is a multiple of 1 KiB.
func JSONUpTo[In, Out any](call adminapi.Call[In, Out], maxBytes int64, fn func(r *http.Request, in In) (Out, error)) Endpoint {
	newInput := func() any { return new(In) }
	return post(call.Endpoint, maxBytes, newInput, func(r *http.Request, in any) (any, error) { return fn(r, *in.(*In)) })
}

// post is the body of [JSONUpTo], as get is of [Get]. fn receives the pointer that newInput has returned.
func post(e adminapi.Endpoint, maxBytes int64, newInput func() any, fn func(r *http.Request, in any) (any, error)) Endpoint {
	return Endpoint{Endpoint: e, Handler: func(w http.ResponseWriter, r *http.Request) error {
		in := newInput()
		var body bytes.Buffer
		if err := decode(w, r, maxBytes, in, &body); err != nil {
			return err
		}
		// The listener's own time-outs are for reads.
		control := http.NewResponseController(w)
		if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Now().Add(ChangeTimeout+10*time.Second))); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), bodyKey{}, body.Bytes()), ChangeTimeout)
		defer cancel()
		answer, err := fn(r.WithContext(ctx), in)
		if err != nil {
			return err
		}
		return Answer(w, answer)
	}}
}

// decode reads the body into in, and copies its text to text.
func decode(w http.ResponseWriter, r *http.Request, maxBytes int64, in any, text io.Writer) error {
	if err := RequireType(r, "application/json"); err != nil {
		return err
	}
	decoder := json.NewDecoder(io.TeeReader(http.MaxBytesReader(w, r.Body, maxBytes), text))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(in)
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge:
		return web.NewAdminProblem(http.StatusRequestEntityTooLarge, "body_too_large", fmt.Sprintf("the body is longer than %d KiB", maxBytes>>10))
	case err != nil:
		return web.NewAdminProblem(http.StatusBadRequest, "invalid_json", strings.TrimPrefix(err.Error(), "json: "))
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return web.NewAdminProblem(http.StatusBadRequest, "invalid_json", "the body contains more than one JSON object")
	}
	return nil
}

// Answer writes v as indented JSON. A json.RawMessage is written unchanged, for answers that indentation would make several
// times larger. After an error nothing is written.
func Answer(w http.ResponseWriter, v any) (err error) {
	text, encoded := v.(json.RawMessage)
	if !encoded {
		if text, err = json.MarshalIndent(v, "", "  "); err != nil {
			return err
		}
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	w.Write(append(text, '\n'))
	return nil
}
