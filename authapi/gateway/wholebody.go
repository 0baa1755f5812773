package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/gateway/readahead"
	"sluice/authapi/policy/param"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// This file reads a whole body before the request is admitted, for a limit that depends on a value in it.

// ReadAhead implements edge.Proxy.
func (r *proxy) ReadAhead(c *edge.Call, room *[]byte, must bool) {
	ahead, length := c.Ahead(), c.HTTP.Request.Header.ContentLength()
	if asksForWebSocket(c, r) {
		ahead.Problem = route.Unclear("no_route", "a limit depends on a value in the body, and Sluice does not read a WebSocket's messages: send plain requests")
		return
	}
	if ahead.Complete = length <= 0 && length != -1; ahead.Complete {
		return
	}
	if ahead.Problem = param.CheckHeaders(c.Header); ahead.Problem != nil {
		return
	}
	switch stream := c.HTTP.Request.BodyStream(); {
	case stream == nil:
		ahead.Bytes, ahead.Complete = c.HTTP.Request.Body(), true
	case length > 0 && length <= shortBody:
		*room = slices.Grow((*room)[:0], length)
		r.readShort(c, stream, (*room)[:length])
	case length > 0 && length <= web.MaxBody: // as much as any call of the API may hold, so it needs no place in the budget
		r.readShort(c, stream, make([]byte, length))
	case must:
		if ahead.Problem = r.readLong(c, stream); ahead.Problem != nil {
			c.CloseAfter()
		}
	}
}

// readShort fills body. If it fails, and only a shadow policy has asked, the upload goes on after the bytes that it has read.
func (r *proxy) readShort(c *edge.Call, stream io.Reader, body []byte) {
	ahead := c.Ahead()
	paced := pacedReader{proxy: r, call: c, src: stream, began: time.Now()}
	for ahead.Bytes = body[:0]; len(ahead.Bytes) < len(body); {
		n, err := paced.Read(body[len(ahead.Bytes):])
		if ahead.Bytes = body[:len(ahead.Bytes)+n]; err != nil && len(ahead.Bytes) < len(body) {
			ahead.Problem = paced.problem()
			c.CloseAfter()
			return
		}
	}
	ahead.Complete = true
}

// readLong reads a body into the budget of whole bodies.
func (r *proxy) readLong(c *edge.Call, stream io.Reader) *web.Problem {
	length, most := int64(c.HTTP.Request.Header.ContentLength()), min(r.Settings.MaxBodyBytes, readahead.MaxWhole)
	if length > most {
		return r.errLongToRead()
	}
	var reading atomic.Bool
	reading.Store(true)
	ctx := c.HTTP
	buffer := r.gateway.wholeBodies.NewBuffer(customerOf(c), func() bool {
		return reading.Load() && ctx.SetReadDeadline(time.Unix(1, 0)) == nil
	})
	paced := &pacedReader{proxy: r, call: c, src: stream, began: time.Now()}
	piece := pieces.Get().(*[pieceSize]byte)
	n, err := io.CopyBuffer(buffer, io.LimitReader(paced, most+1), piece[:])
	pieces.Put(piece)
	reading.Store(false)
	ahead := c.Ahead()
	ahead.Whole = buffer
	switch {
	case n > most:
		return r.errLongToRead()
	case err == nil && n >= length: // fasthttp does not tell a client that has left from the body's end
		ahead.Bytes, err = buffer.Bytes()
		ahead.Complete = err == nil
	}
	switch {
	case ahead.Complete:
		return nil
	case buffer.Refused():
		return errTooManyUploads.problem
	}
	return paced.problem()
}

func (r *proxy) errLongToRead() *web.Problem {
	if r.Settings.MaxBodyBytes <= readahead.MaxWhole {
		return edge.RouteBodyTooLarge(r.CompiledRoute)
	}
	return web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large",
		fmt.Sprintf("a limit depends on a value in the body, so it may have at most %d MiB", readahead.MaxWhole>>20))
}

// pacedReader holds a client to minUploadRate, whoever it is: its request has paid nothing yet.
type pacedReader struct {
	proxy      *proxy
	call       *edge.Call
	src        io.Reader
	began, due time.Time
	read       int64
}

// Read implements io.Reader.
func (p *pacedReader) Read(b []byte) (int, error) {
	timeout := p.proxy.gateway.cfg.HTTP.ReadTimeout
	p.due = p.began.Add(timeout + min(time.Since(p.began), time.Duration(p.read/minUploadRate)*time.Second))
	_ = p.call.HTTP.SetReadDeadline(p.due) // if the connection is closed, the read fails too
	n, err := p.src.Read(b)
	p.read += int64(n)
	if err != nil && err != io.EOF { //nolint:errorlint // an error that wraps io.EOF means broken framing
		err = errors.Join(io.ErrUnexpectedEOF, err)
	}
	return n, err
}

// problem says why the body has not come.
func (p *pacedReader) problem() *web.Problem {
	if time.Now().Before(p.due) { // within a chunk's framing, fasthttp's errors do not show a timeout
		return errBrokenUpload.problem
	}
	return errInvalidBody("a limit depends on a value in the body, so it must arrive without a long pause, and at 1 KiB a second or more").
		CausedBy(web.NewSetting(keyReadTimeout, p.proxy.gateway.cfg.HTTP.ReadTimeout))
}

// takeAhead is takeBody for a body of which a part has been read.
func (x *exchange) takeAhead(c *edge.Call, out *outgoing) {
	ahead := c.Ahead()
	out.length = int64(len(ahead.Bytes))
	switch {
	case ahead.Whole != nil:
		x.whole, ahead.Whole, ahead.Bytes = ahead.Whole, nil, nil
		x.beginUpload(c, x.whole, 0)
	case !ahead.Complete:
		out.length = int64(c.HTTP.Request.Header.ContentLength())
		x.beginUpload(c, io.MultiReader(bytes.NewReader(bytes.Clone(ahead.Bytes)), c.HTTP.Request.BodyStream()), 0)
	case out.length <= shortBody:
		out.body = append(out.body, ahead.Bytes...)
	default:
		x.beginUpload(c, bytes.NewReader(ahead.Bytes), 0)
	}
}
