package edge

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"

	"sluice/authapi/web"
)

var errRequestTimeout = web.NewProblem(http.StatusRequestTimeout, "request_timeout", "the request took too long to arrive")

var errBodyTooLarge = web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than 64 KiB")

// Body reads the request's body, up to web.MaxBody bytes. Later calls return the same result. The bytes are valid until the
// handler returns.
func (c *Call) Body() ([]byte, error) {
	if c.sent == nil && c.unread == nil {
		c.sent, c.unread = c.ReadBody(nil)
	}
	return c.sent, c.unread
}

// ReadBody reads the body and can be called only once. A streamed body is appended to room.
func (c *Call) ReadBody(room []byte) ([]byte, error) {
	req := &c.HTTP.Request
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
		c.closeAfter = true // the start of the next request is unknown
		return nil, brokenBody(err)
	}
	if len(b) > web.MaxBody {
		return nil, errBodyTooLarge
	}
	return b, nil
}

// brokenBody returns the problem for a failed read of a body.
func brokenBody(err error) *web.Problem {
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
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

// Decode reads the body into v, a pointer to a struct, by the rules of [web.DecodeJSON].
func (c *Call) Decode(v any) error {
	b, err := c.Body()
	if err != nil {
		return err
	}
	return c.decodeBytes(b, v)
}

// DecodeOptional is like Decode, but accepts an empty body and then leaves v unchanged.
func (c *Call) DecodeOptional(v any) error {
	b, err := c.Body()
	if err != nil || web.IsBlank(web.TrimBOM(b)) {
		return err
	}
	return c.decodeBytes(b, v)
}

func (c *Call) decodeBytes(b []byte, v any) error {
	if err := c.CheckBodyHeaders(); err != nil {
		return err
	}
	return web.DecodeJSON(b, v)
}

// CheckBodyHeaders returns a problem if the headers declare anything but uncompressed JSON.
func (c *Call) CheckBodyHeaders() error {
	h := &c.HTTP.Request.Header
	if web.RawCount(h.RawHeaders(), "content-type") > 1 {
		return web.DuplicateHeader("Content-Type")
	}
	// A missing Content-Type is not a CSRF risk: a request that a cookie authorises needs a header that forms cannot set
	// (CheckCSRF).
	if t := h.ContentType(); len(t) > 0 && !bytes.Equal(t, web.TypeJSON) && !isJSON(t) {
		return wrongContentType("application/json", t)
	}
	if enc := h.Peek("Content-Encoding"); len(enc) > 0 && !bytes.EqualFold(enc, []byte("identity")) {
		return web.NewProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", "the body must not be compressed")
	}
	return nil
}

// DecodeForm reads the body as application/x-www-form-urlencoded, by the rules of [web.ParseForm].
func (c *Call) DecodeForm() (map[string]string, error) {
	h := &c.HTTP.Request.Header
	if web.RawCount(h.RawHeaders(), "content-type") > 1 {
		return nil, web.DuplicateHeader("Content-Type")
	}
	if !isForm(h.ContentType()) {
		return nil, wrongContentType("application/x-www-form-urlencoded", h.ContentType())
	}
	if enc := h.Peek("Content-Encoding"); len(enc) > 0 && !bytes.EqualFold(enc, []byte("identity")) {
		return nil, web.NewProblem(http.StatusUnsupportedMediaType, "unsupported_media_type", "the body must not be compressed")
	}
	b, err := c.Body()
	if err != nil {
		return nil, err
	}
	return web.ParseForm(b)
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
