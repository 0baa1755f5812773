package edge

import (
	"net/http"
	"strconv"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// source says who has made a response.
type source uint8

const (
	sourceAPI     source = iota
	sourceConsole        // it is one of the console's files
	sourceUpstream
)

// response is what the end of a call must know about its response.
type response struct {
	source     source
	closeAfter bool  // the connection ends with it
	retryAt    int64 // see [Call.SetRetryAt]; 0 if it was not called
}

// proxied reports whether the response is an upstream's.
func (r *response) proxied() bool { return r.source == sourceUpstream }

// endConnection closes the connection after the response if the next request could not be found on it. If the client may still
// send its body, the connection lingers, so that the client can read the response. maxBody is the longest body that the route accepts.
func (r *response) endConnection(ctx *fasthttp.RequestCtx, brokenBody bool, maxBody int64) {
	n := ctx.Request.Header.ContentLength()
	leftBody := n > 0 && conn.LeavesBody(ctx.Conn())
	closes := r.closeAfter || brokenBody || leftBody
	if closes {
		ctx.SetConnectionClose()
	}
	lastBody := n > 0 && ctx.Request.Header.ConnectionClose()
	mayLeaveBody := closes || lastBody || n > conn.LingerBody || n == -1
	// After a timeout the node does not wait for the client again.
	if mayLeaveBody && ctx.Response.StatusCode() != http.StatusRequestTimeout {
		conn.Linger(ctx.Conn(), int64(n), maxBody)
	}
}

// SetRetryAt marks the response as a refusal that no rate or quota has caused. The client may retry from this time on, in Unix seconds.
func (c *Call) SetRetryAt(at int64) { c.response.retryAt = at }

// writeLimitHeaders sets the limit headers. After a 413, 429 or 503 without Retry-After, some clients sleep until X-RateLimit-Reset. It must
// then not be the end of a quota's month.
func (c *Call) writeLimitHeaders() {
	h := &c.HTTP.Response.Header
	c.decision.WriteHeaders(h, c.Now.Unix(), c.edge.cfg.HTTP.DebugHeader)
	mayRetry := c.response.retryAt != 0 || h.StatusCode() == http.StatusRequestEntityTooLarge
	if mayRetry && c.decision.Len() > 0 {
		var digits [20]byte
		next := max(c.decision.NextAdmission(c.edge.cfg.Clock().Unix()), c.response.retryAt)
		h.SetCanonical(web.HeaderReset, strconv.AppendInt(digits[:0], next, 10))
	}
}

// WriteJSON responds with v as JSON.
func (c *Call) WriteJSON(status int, v any) error {
	b, err := web.EncodeJSON(v)
	if err != nil {
		return err
	}
	c.WriteBody(status, b)
	return nil
}

// WriteBody responds with a body that is JSON already; it is copied.
func (c *Call) WriteBody(status int, body []byte) {
	c.HTTP.SetStatusCode(status)
	c.HTTP.Response.Header.SetContentTypeBytes(web.TypeJSON)
	c.HTTP.Response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.HTTP.Response.SetBody(body)
}

// NoContent responds with 204.
func (c *Call) NoContent() error {
	c.HTTP.SetStatusCode(http.StatusNoContent)
	return nil
}

// WriteText responds in plain text, never to be cached.
func (c *Call) WriteText(status int, text string) {
	c.HTTP.SetStatusCode(status)
	c.HTTP.Response.Header.SetContentType("text/plain; charset=utf-8")
	c.HTTP.Response.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.HTTP.Response.SetBodyString(text)
}

// WriteTagged responds with a public JSON document that any web page may read, or with 304 if the client has etag. maxAge is the
// value of Cache-Control. body is not copied.
func (c *Call) WriteTagged(body []byte, etag, maxAge string) {
	h := &c.HTTP.Response.Header
	h.Set("ETag", etag)
	h.SetCanonical(web.HeaderCacheControl, []byte(maxAge))
	h.SetCanonical(web.HeaderAllowOrigin, []byte("*"))
	if web.TagMatches(c.Header.Values(header.IfNoneMatch), etag) {
		c.HTTP.SetStatusCode(http.StatusNotModified)
		return
	}
	c.HTTP.SetStatusCode(http.StatusOK)
	h.SetContentTypeBytes(web.TypeJSON)
	c.HTTP.Response.SetBodyRaw(body)
}
