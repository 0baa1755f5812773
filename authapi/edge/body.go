package edge

import (
	"errors"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

// bodyState says how far a request's body has come.
type bodyState uint8

const (
	bodyFollows   bodyState = iota // the client sends it without being asked, or has sent it
	bodyAnnounced                  // the client of a gateway route waits for 100 Continue
	bodyAwaited                    // that request is admitted, and waits for its body
	bodyBroken                     // it could not be read to its end, so the start of the next request is unknown
)

// requestBody is the body of a request.
type requestBody struct {
	state bodyState
	bytes []byte // once it has been read
	err   error  // why it could not be read

	reading *reading // nil unless a limit has asked for a value in it
}

// resume says that the request no longer waits for its body.
func (b *requestBody) resume() {
	if b.state == bodyAwaited {
		b.state = bodyFollows
	}
}

// read reads the body and can be called only once. A streamed body is appended to room. timeout is the setting http.read_timeout.
func (b *requestBody) read(request *fasthttp.Request, room []byte, timeout time.Duration) ([]byte, error) {
	bytes, err := readPayload(request, room)
	if err != nil && !errors.Is(err, errBodyTooLarge) {
		b.state = bodyBroken
	}
	if errors.Is(err, errRequestTimeout) {
		return nil, requestTimeout(timeout)
	}
	return bytes, err
}

// Body reads the request's body, up to web.MaxBody bytes. Later calls return the same result. The bytes are valid until the
// handler returns.
func (c *Call) Body() ([]byte, error) {
	b := &c.body
	if b.bytes == nil && b.err == nil {
		b.bytes, b.err = c.ReadBody(nil)
	}
	return b.bytes, b.err
}

// ReadBody reads the body and can be called only once. A streamed body is appended to room.
func (c *Call) ReadBody(room []byte) ([]byte, error) {
	return c.body.read(&c.HTTP.Request, room, c.edge.cfg.HTTP.ReadTimeout)
}

// requestTimeout returns the 408 of a request that has not arrived in time.
func requestTimeout(after time.Duration) *web.Problem {
	return errRequestTimeout.CausedBy(web.NewSetting("http.read_timeout", after))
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
