package gateway

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http/httputil"
	"slices"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge"
)

// errRouteBody: the client sent more than the route takes.
var errRouteBody = errors.New("body longer than the route takes")

// errAnswerTooLarge: the upstream answered with more than the route passes on.
var errAnswerTooLarge = errors.New("answer longer than the route's max_answer_bytes")

// minUploadRate is the lowest average rate of an upload, in bytes per second.
const minUploadRate = 1 << 10

// shortBody is the length up to which a request's body is sent in one write with its header. fasthttp has read this much before
// it calls the handler.
const shortBody = 8 << 10

// uploadBuffer is the size of the pieces in which a longer body is passed on, in bytes.
const uploadBuffer = 32 << 10

// takeBody puts a short body into out, and prepares the upload of any other.
func (x *exchange) takeBody(c *edge.Call, out *outgoing) error {
	in := &c.HTTP.Request
	switch stream, length := in.BodyStream(), in.Header.ContentLength(); {
	case stream == nil:
		if body := in.Body(); len(body) > 0 {
			x.body, out.length = newUploadReader(c, x.route, bytes.NewReader(body), x), int64(len(body))
		}
	case length < 0 || length > shortBody:
		x.body, out.length = newUploadReader(c, x.route, stream, x), int64(max(length, -1))
	case length > 0:
		out.body, out.length = slices.Grow(out.body, length)[:length], int64(length)
		if _, err := io.ReadFull(stream, out.body); err != nil {
			c.CloseAfter()
			return errInvalidBody()
		}
	}
	return nil
}

// upload writes a request's header and x.body. It runs beside the handler, because the upstream may answer before it has read
// everything. It ends when the exchange does, at the latest.
func (x *exchange) upload(c *upstreamConn, header []byte, length int64) {
	defer x.gateway.recovered("upload")
	x.body.expect(x.body.idle)
	body := io.Reader(x.body)
	if x.chat != nil {
		body = x.chat
	}
	var readErr error
	_, writeErr := c.conn.Write(header)
	if writeErr == nil {
		readErr, writeErr = copyBody(c.conn, body, length)
	}
	if readErr != nil {
		c.abort(x) // so that the upstream does not take a part of the body for the whole
		return
	}
	// After a failed write, an answer that the upstream sent before it closed may still be read.
	c.expectAnswer(x.deadline())
	if writeErr == nil {
		c.completed()
	}
}

// copyBody writes each piece of a body as soon as it is read. If length is negative, it writes chunks.
func copyBody(to io.Writer, body io.Reader, length int64) (readErr, writeErr error) {
	buffered := bufio.NewWriter(to) // it remembers a failed write, and Flush returns the error
	framed := io.Writer(buffered)
	if length < 0 {
		framed = httputil.NewChunkedWriter(buffered)
	}
	piece := make([]byte, uploadBuffer)
	for sent := int64(0); ; {
		n, err := body.Read(piece)
		ended := errors.Is(err, io.EOF)
		sent += int64(n)
		switch {
		case err != nil && !ended:
			return err, nil
		case length >= 0 && (sent > length || ended && sent < length):
			return io.ErrUnexpectedEOF, nil
		}
		_, _ = framed.Write(piece[:n])
		if ended && length < 0 {
			_, _ = buffered.WriteString("0\r\n\r\n") // the last chunk, without trailers
		}
		if err := buffered.Flush(); err != nil || ended {
			return nil, err
		}
	}
}

// uploadReader is the client's body on its way to the upstream. It ends with an error if the body is too long or comes too
// slowly, and remembers it, to tell it from the upstream's. The upstream may answer before it has all, so reading may go on
// beside the answer, in the goroutine of upload; after stop nothing is read any more.
type uploadReader struct {
	ctx    *fasthttp.RequestCtx
	src    io.Reader
	length int64         // that the client has announced, or less than 1
	grace  time.Duration // for the first bytes
	idle   time.Duration // for the upstream to take some
	last   time.Duration // for the upstream to take the last bytes and answer
	stall  *time.Timer

	mu     sync.Mutex // held while reading; guards what follows
	left   int64
	read   int64
	waited time.Duration // for the client
	ended  bool
	err    error

	stopping sync.Mutex // guards what follows, and orders it with the deadline and the timer
	stopped  bool
	heard    bool // there is an answer, whose body has its own timer
}

func newUploadReader(c *edge.Call, r *proxy, src io.Reader, x *exchange) *uploadReader {
	u := &uploadReader{
		ctx: c.HTTP, src: src, length: int64(c.HTTP.Request.Header.ContentLength()), left: r.Settings.MaxBodyBytes, grace: x.gateway.cfg.HTTP.ReadTimeout, idle: r.Settings.IdleTimeout,
		last: r.Settings.IdleTimeout + r.pool.timeout,
	}
	u.stall = time.AfterFunc(u.idle, func() { x.cancel(errStalled) })
	u.stall.Stop()
	return u
}

// Read implements io.Reader. Only the time that the client takes counts against it, not that of a slow upstream.
func (u *uploadReader) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stall.Stop()
	switch {
	case u.err != nil:
		return 0, u.err
	case u.ended:
		return 0, io.EOF
	}
	begun := time.Now()
	if err := u.arm(begun.Add(min(u.grace+time.Duration(u.read/minUploadRate)*time.Second-u.waited, max(u.idle, u.grace)))); err != nil {
		u.err = err
		return 0, err
	}
	n, err := u.src.Read(p)
	u.waited += time.Since(begun)
	u.read += int64(n)
	if u.left -= int64(n); u.left < 0 {
		err = errRouteBody
	}
	if err == io.EOF && u.read < u.length { // fasthttp does not tell a client that has left from the body's end
		err = io.ErrUnexpectedEOF
	}
	switch {
	case err == io.EOF:
		u.ended = true
		u.expect(u.last)
	case err != nil:
		u.err = err
		return 0, err
	default:
		u.expect(u.idle)
	}
	return n, err
}

// expect gives the upstream time to take what was read.
func (u *uploadReader) expect(d time.Duration) {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	if !u.stopped && !u.heard {
		u.stall.Reset(d)
	}
}

// answered stops the stall timer. An upstream that has answered need not read the rest of the body.
func (u *uploadReader) answered() {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	u.heard = true
	u.stall.Stop()
}

// arm sets the deadline of the next read. After stop it returns errEnded.
func (u *uploadReader) arm(due time.Time) error {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	if u.stopped {
		return errEnded
	}
	return u.ctx.SetReadDeadline(due)
}

// stop ends reading, and waits for a read that is going on. The connection cannot be used for another request unless the body had
// ended.
func (u *uploadReader) stop() {
	u.stopping.Lock()
	first := !u.stopped
	u.stopped = true
	if first && !u.mu.TryLock() {
		_ = u.ctx.SetReadDeadline(time.Unix(1, 0)) // wakes the read; if it cannot be set the connection is closed already
	} else if first {
		u.mu.Unlock()
	}
	u.stall.Stop()
	u.stopping.Unlock()
	u.mu.Lock() // a read that was going on is over
	defer u.mu.Unlock()
}

// finished reports whether all of the body has been read.
func (u *uploadReader) finished() bool {
	// A read that is going on has not seen the end.
	if !u.mu.TryLock() {
		return false
	}
	defer u.mu.Unlock()
	return u.ended
}

// failure returns the error from reading the client's body, or nil.
func (u *uploadReader) failure() error {
	if !u.mu.TryLock() {
		return nil
	}
	defer u.mu.Unlock()
	if errors.Is(u.err, errEnded) {
		return nil
	}
	return u.err
}

// downloadReader is the upstream's body on its way to the client. Whenever there is something to write, the client gets the
// whole write timeout again to take it.
type downloadReader struct {
	x     *exchange
	src   io.ReadCloser
	left  int64 // of the answer's limit; negative for none
	stall *time.Timer
	// ctx gets its write deadline moved; nil if the answer is held back.
	ctx  *fasthttp.RequestCtx
	err  error
	over bool // nothing more is to be read from the upstream
}

func (x *exchange) newDownload(ctx *fasthttp.RequestCtx, src io.ReadCloser) *downloadReader {
	d := &downloadReader{x: x, src: src, left: -1, ctx: ctx}
	if x.route.Settings.MaxAnswerBytes > 0 {
		d.left = x.route.Settings.MaxAnswerBytes
	}
	d.stall = time.AfterFunc(x.route.Settings.IdleTimeout, func() { x.cancel(errStalled) })
	return d
}

// Read implements io.Reader.
func (d *downloadReader) Read(p []byte) (int, error) {
	if d.err != nil {
		return 0, d.err
	}
	d.stall.Reset(d.x.route.Settings.IdleTimeout)
	n, err := d.src.Read(p)
	d.stall.Stop()
	if d.left >= 0 {
		if int64(n) > d.left {
			err = errAnswerTooLarge
			n = 0
		}
		d.left -= int64(n)
	}
	d.over = err != nil
	if d.ctx != nil && errors.Is(err, io.EOF) { // a buffered answer is charged when it is released
		d.x.billing.finish(true) // before the client sees the end and sends its next request
	}
	if d.ctx != nil && (err == nil || errors.Is(err, io.EOF)) { // the end has to be written as well
		if err := d.ctx.SetWriteDeadline(time.Now().Add(d.x.gateway.cfg.HTTP.WriteTimeout)); err != nil {
			d.err = err
			return 0, err
		}
	}
	if d.ctx != nil {
		d.x.delivered.Add(int64(n))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		if cause := d.x.cancelled(); cause != nil {
			err = cause
		}
		d.x.broke(err)
	}
	// The client of a subscription reconnects, and a balancer would count a broken answer against this node. Any other answer must
	// not look complete.
	if errors.Is(err, errStreamEnded) && d.x.events.subscription {
		err = io.EOF
	}
	d.err = err
	return n, err
}

// broke counts and logs an answer that broke off. The client notices by the framing.
func (x *exchange) broke(err error) {
	endedHere := errors.Is(err, errEnded) || errors.Is(err, errStreamEnded) || x.wasCut()
	uploadFailed := x.body != nil && x.body.failure() != nil
	if endedHere || uploadFailed || errors.Is(err, errClientGone) {
		return
	}
	x.brokenOff.Store(true)
	x.up.counts[outcomeBroken].Add(1)
	x.gateway.log.Warn("answer broken off", "route", x.route.Name, "upstream", x.up.URL, "error", err)
}

// Close gives the upstream's connection back where its body was read to the end, and closes it otherwise.
func (d *downloadReader) Close() error {
	d.readForCost()
	d.stall.Stop()
	d.x.end()
	if err := d.src.Close(); err != nil {
		return fmt.Errorf("close answer: %w", err)
	}
	return nil
}
