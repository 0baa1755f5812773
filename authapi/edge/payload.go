package edge

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file reads the body of a request to the API, and checks the headers that declare its type.
//
// Start with [readPayload] and [checkJSONHeaders]. Every error is a *web.Problem. The package web parses the bytes.

var (
	// errRequestTimeout is the problem of a request that arrives too slowly.
	errRequestTimeout = web.NewProblem(http.StatusRequestTimeout, "request_timeout", "the request took too long to arrive")
	// errBodyTooLarge is the problem of a body of more than web.MaxBody bytes.
	errBodyTooLarge = web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than 64 KiB")
)

// readPayload reads the body and can be called only once. A streamed body is appended to room.
func readPayload(req *fasthttp.Request, room []byte) ([]byte, error) {
	if req.Header.ContentLength() > web.MaxBody {
		return nil, errBodyTooLarge
	}
	stream := req.BodyStream()
	if stream == nil {
		b := req.Body()
		if len(b) > web.MaxBody {
			return nil, errBodyTooLarge
		}
		return b, nil
	}
	b, err := readUpTo(stream, room, web.MaxBody)
	if err != nil {
		return nil, brokenBody(err)
	}
	if len(b) > web.MaxBody {
		return nil, errBodyTooLarge
	}
	if len(b)-len(room) < req.Header.ContentLength() { // fasthttp does not tell a client that has left from the body's end
		return nil, brokenBody(io.ErrUnexpectedEOF)
	}
	return b, nil
}

// brokenBody returns the problem for a failed read of a body.
func brokenBody(err error) *web.Problem {
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return errRequestTimeout
	}
	return web.NewProblem(http.StatusBadRequest, "invalid_body", "the body ended early or is not framed correctly")
}

// readUpTo appends r to b, until r ends or b is one byte longer than most.
func readUpTo(r io.Reader, b []byte, most int) ([]byte, error) {
	if cap(b) == 0 {
		b = make([]byte, 0, 512)
	}
	for len(b) <= most {
		if len(b) == cap(b) {
			b = append(b, 0)[:len(b)]
		}
		n, err := r.Read(b[len(b):min(cap(b), most+1)])
		b = b[:len(b)+n]
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// checkJSONHeaders returns a problem if the headers declare anything but uncompressed JSON.
func checkJSONHeaders(h *header.Request) error {
	if len(h.Values(header.ContentType)) > 1 {
		return web.DuplicateHeader("Content-Type")
	}
	// A missing Content-Type is not a CSRF risk: a request that a cookie authorises needs a header that forms cannot set
	// (CheckCSRF).
	if t := h.Get(header.ContentType); len(t) > 0 && !bytes.Equal(t, web.TypeJSON) && !isJSON(t) {
		return wrongContentType("application/json", t)
	}
	return checkEncoding(h)
}

// checkFormHeaders returns a problem if the headers declare anything but an uncompressed form.
func checkFormHeaders(h *header.Request) error {
	if len(h.Values(header.ContentType)) > 1 {
		return web.DuplicateHeader("Content-Type")
	}
	if !isForm(h.Get(header.ContentType)) {
		return wrongContentType("application/x-www-form-urlencoded", h.Get(header.ContentType))
	}
	return checkEncoding(h)
}

func checkEncoding(h *header.Request) error {
	if enc := h.Get(header.ContentEncoding); len(enc) > 0 && !bytes.EqualFold(enc, []byte("identity")) {
		return web.NewProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", "the body must not be compressed")
	}
	return nil
}

// wrongContentType returns the 415 for a body of the wrong type. It quotes the type that was sent, unless that is too long.
func wrongContentType(want string, sent []byte) *web.Problem {
	detail := "the header Content-Type must be " + want
	if len(sent) > 0 && len(sent) <= 100 {
		detail += ", not " + string(sent)
	}
	return web.NewProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", detail)
}

// isJSON accepts application/json, with charset=utf-8 or without.
func isJSON(contentType []byte) bool {
	media, rest, _ := strings.Cut(string(contentType), ";")
	if !strings.EqualFold(strings.TrimSpace(media), "application/json") {
		return false
	}
	return isUTF8Parameter(rest)
}

// isForm accepts application/x-www-form-urlencoded. The type has no parameters, so a charset means nothing: a form is UTF-8
// (RFC 6749, appendix B).
func isForm(contentType []byte) bool {
	media, _, _ := strings.Cut(string(contentType), ";")
	return strings.EqualFold(strings.TrimSpace(media), "application/x-www-form-urlencoded")
}

// isUTF8Parameter accepts no parameter of a media type, or charset=utf-8.
func isUTF8Parameter(rest string) bool {
	rest = strings.TrimSpace(rest)
	if rest == "" {
		return true
	}
	name, value, _ := strings.Cut(rest, "=")
	return strings.EqualFold(strings.TrimSpace(name), "charset") && strings.EqualFold(strings.Trim(strings.TrimSpace(value), `"`), "utf-8")
}
