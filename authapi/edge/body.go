package edge

import (
	"errors"

	"sluice/authapi/web"
)

// Body reads the request's body, up to web.MaxBody bytes. Later calls return the same result. The bytes are valid until the
// handler returns.
func (c *Call) Body() ([]byte, error) {
	if c.body == nil && c.unread == nil {
		c.body, c.unread = c.ReadBody(nil)
	}
	return c.body, c.unread
}

// ReadBody reads the body and can be called only once. A streamed body is appended to room.
func (c *Call) ReadBody(room []byte) ([]byte, error) {
	b, err := readPayload(&c.HTTP.Request, room)
	if err != nil && !errors.Is(err, errBodyTooLarge) {
		c.closeAfter = true // the start of the next request is unknown
		if errors.Is(err, errRequestTimeout) {
			return nil, c.edge.requestTimeout()
		}
	}
	return b, err
}

// requestTimeout returns the 408 of a request that has not arrived in time.
func (e *Edge) requestTimeout() *web.Problem {
	return errRequestTimeout.CausedBy(web.NewSetting("http.read_timeout", e.cfg.HTTP.ReadTimeout))
}

// Decode reads the body into v, a pointer to a struct, by the rules of [web.DecodeJSON].
func (c *Call) Decode(v any) error {
	b, err := c.Body()
	if err != nil {
		return err
	}
	if err := c.CheckBodyHeaders(); err != nil {
		return err
	}
	return web.DecodeJSON(b, v)
}

// DecodeOptional is like Decode, but accepts an empty body and then leaves v unchanged.
func (c *Call) DecodeOptional(v any) error {
	b, err := c.Body()
	if err != nil || web.IsBlank(web.TrimBOM(b)) {
		return err
	}
	return c.Decode(v)
}

// CheckBodyHeaders returns a problem if the headers declare anything but uncompressed JSON.
func (c *Call) CheckBodyHeaders() error { return checkJSONHeaders(c.Header) }

// DecodeForm reads the body as application/x-www-form-urlencoded, by the rules of [web.ParseForm].
func (c *Call) DecodeForm() (map[string]string, error) {
	if err := checkFormHeaders(c.Header); err != nil {
		return nil, err
	}
	b, err := c.Body()
	if err != nil {
		return nil, err
	}
	return web.ParseForm(b)
}
