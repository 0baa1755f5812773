package gateway

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http/httputil"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
)

// minUploadRate is the average rate below which an upload is slow, in bytes per second. A slow upload ends at once if its caller has no
// credential, and otherwise only if another request needs its place.
const minUploadRate = 1 << 10

// shortBody is the length up to which a request's body is sent in one write with its header.
const shortBody = 8 << 10

// takeBody puts a short body into out, and prepares the upload of any other.
func (x *exchange) takeBody(c *edge.Call, out *outgoing) error {
	in := &c.HTTP.Request
	switch stream, length := in.BodyStream(), in.Header.ContentLength(); {
	case c.Ahead() != nil && c.Ahead().Whole != nil && !c.Ahead().Complete: // its beginning is lost
		return c.Ahead().Problem
	case stream != nil && c.Ahead() != nil && (c.Ahead().Complete || len(c.Ahead().Bytes) > 0):
		x.takeAhead(c, out)
	case stream == nil:
		if body := in.Body(); len(body) > 0 {
			out.length = int64(len(body))
			x.beginUpload(c, bytes.NewReader(body), 0)
		}
	case length < 0 || length > shortBody:
		out.length = int64(max(length, -1))
		x.beginUpload(c, stream, 0)
	case length > 0:
		out.body, out.length = slices.Grow(out.body, length)[:length], int64(length)
		return x.takeShortBody(c, out, stream)
	}
	return nil
}

// takeShortBody fills out.body. If the client takes long, the body becomes an upload, so that the same rules hold for all sizes.
func (x *exchange) takeShortBody(c *edge.Call, out *outgoing, stream io.Reader) error {
	wait := min(longTransfer, x.gateway.cfg.HTTP.ReadTimeout)
	_ = c.HTTP.SetReadDeadline(time.Now().Add(wait)) // if the connection is closed, the read fails too
	n, err := io.ReadFull(stream, out.body)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		x.beginUpload(c, io.MultiReader(bytes.NewReader(bytes.Clone(out.body[:n])), stream), wait)
		out.body = out.body[:0]
	case err != nil:
		c.CloseAfter()
		return errBrokenUpload.problem
	}
	return nil
}

// upload writes a request's header and x.body. It runs beside the handler, because the upstream may respond before it has read
// everything. It ends when the exchange does, at the latest.
func (x *exchange) upload(c *upstreamConn, header []byte, length int64) {
	defer x.gateway.recovered("upload")
	defer close(x.body.sent)
	defer x.await(uploading, neitherSide)
	x.await(uploading, upstreamSide) // to take the header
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
		if cut := x.body.failure(); cut != nil {
			x.cancel(cut)
		}
		c.abort(x) // so that the upstream does not take a part of the body for the whole
		return
	}
	// After a failed write, a response that the upstream sent before it closed may still be read.
	c.expectResponse(x.deadline())
	if writeErr == nil {
		c.completed()
	}
}

// cutUpload cancels the exchange if its upload is running and may be interrupted. It reports whether it has done so.
func (x *exchange) cutUpload(why *cutoff) bool {
	if !x.body.interrupt(why) {
		return false
	}
	x.cancel(why)
	return true
}

// copyBody writes each piece of a body as soon as it is read. If length is negative, it writes chunks.
func copyBody(to io.Writer, body io.Reader, length int64) (readErr, writeErr error) {
	buffered := bufio.NewWriter(to) // it remembers a failed write, and Flush returns the error
	framed := io.Writer(buffered)
	if length < 0 {
		framed = httputil.NewChunkedWriter(buffered)
	}
	piece := pieces.Get().(*[pieceSize]byte)
	defer pieces.Put(piece)
	for sent := int64(0); ; {
		n, err := body.Read(piece[:])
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

// uploadReader is the client's body on its way to the upstream. It remembers why it has ended, to tell the client's faults from the
// upstream's. The upstream may respond before it has everything, so reading may go on beside the response, in the goroutine of upload.
// Only the time that the client takes counts against it, not that of a slow upstream.
type uploadReader struct {
	x      *exchange
	ctx    *fasthttp.RequestCtx
	src    io.Reader
	length int64 // that the client has announced, or less than 1
	began  time.Time
	pause  pauseBound
	sent   chan struct{} // closed when upload returns

	reading sync.Mutex // held during Read; lock order: reading -> mu, and exchange.mu -> mu

	mu      sync.Mutex // guards what follows, and orders it with the read deadline
	read    int64
	waited  time.Duration // for the client, without the running read
	waiting time.Time     // when the running read began; zero between reads
	due     time.Time     // the running read's deadline
	rated   bool          // minUploadRate has set due, and not pause
	err     error         // nil while the upload runs; then io.EOF, errEnded or a *cutoff
	beside  bool          // the response has begun
}

// beginUpload sets x.body. waited is how long the client has taken already.
func (x *exchange) beginUpload(c *edge.Call, src io.Reader, waited time.Duration) {
	r := x.route
	x.body = &uploadReader{
		x: x, ctx: c.HTTP, src: src, length: int64(c.HTTP.Request.Header.ContentLength()), began: time.Now().Add(-waited), waited: waited,
		pause: r.orIdleTimeout(pauseBound{x.gateway.cfg.HTTP.ReadTimeout, keyReadTimeout}),
		sent:  make(chan struct{}),
	}
	x.idle = new(idleTimer)
	x.followAccess(c)
	x.watch()
	conn.LetReadsGain(x.conn)
}

// Read implements io.Reader.
func (u *uploadReader) Read(p []byte) (int, error) {
	u.reading.Lock()
	defer u.reading.Unlock()
	if err := u.beginRead(); err != nil {
		return 0, err
	}
	u.x.await(uploading, clientSide)
	n, err := u.src.Read(p)
	u.x.await(uploading, upstreamSide)
	return u.endRead(n, err)
}

// beginRead sets the deadline of a read.
func (u *uploadReader) beginRead() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.err == nil {
		u.waiting = time.Now()
		u.setDeadlineLocked()
	}
	return u.err
}

// renewDeadline gives a running read its whole pause again.
func (u *uploadReader) renewDeadline() {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case u.err != nil, u.waiting.IsZero():
	case time.Now().Before(u.due):
		u.setDeadlineLocked()
	default: // the read may have failed already; if not, fasthttp has cleared its deadline for a hijack
		_ = u.ctx.SetReadDeadline(u.due)
	}
}

func (u *uploadReader) setDeadlineLocked() {
	wait := u.pause.longest
	if !u.x.known {
		wait = min(wait, u.leadLocked())
	}
	u.due, u.rated = time.Now().Add(wait), wait < u.pause.longest
	_ = u.ctx.SetReadDeadline(u.due) // if the connection is closed, the read fails too
}

// endRead returns the result of Read.
func (u *uploadReader) endRead(n int, err error) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	r, now := u.x.route, time.Now()
	atEnd := err == io.EOF //nolint:errorlint // an error that wraps io.EOF means broken framing
	u.read, u.waited, u.waiting = u.read+int64(n), u.waited+now.Sub(u.waiting), time.Time{}
	switch {
	case u.err != nil: // it was interrupted, so the upstream must not get what may be the last bytes
	case u.read > r.Settings.MaxBodyBytes:
		u.err = r.errLargeUpload()
	case err == nil:
		return n, nil
	case atEnd && u.read >= u.length: // fasthttp does not tell a client that has left from the body's end
		u.err = err
		return n, err
	case now.Before(u.due): // within a chunk's framing, fasthttp's errors do not show a timeout
		u.err = errBrokenUpload
	case u.rated:
		u.err = u.x.gateway.errSlowUpload()
	default:
		u.err = r.errClientPaused(u.pause)
	}
	return 0, u.err
}

// leadLocked returns how long the client can still wait before its upload is slow. It begins with http.read_timeout.
func (u *uploadReader) leadLocked() time.Duration {
	lead := u.x.gateway.cfg.HTTP.ReadTimeout + time.Duration(u.read/minUploadRate)*time.Second - u.waited
	if !u.waiting.IsZero() {
		lead -= time.Since(u.waiting)
	}
	return lead
}

// slow reports whether the upload is running below minUploadRate. u may be nil.
func (u *uploadReader) slow() bool {
	if u == nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.err == nil && u.leadLocked() < 0
}

// long reports whether the upload has been running for longTransfer. u may be nil.
func (u *uploadReader) long() bool {
	return u != nil && time.Since(u.began) >= longTransfer && u.result() == nil
}

// responded notes that the response has begun.
func (u *uploadReader) responded() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.beside = true
}

// interrupt makes Read fail, and reports whether it has done so. It leaves an upload alone that has ended, or that goes on beside a
// response whose cost is read.
func (u *uploadReader) interrupt(why *cutoff) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.beside && u.x.costIsRead {
		return false
	}
	return u.failLocked(why)
}

func (u *uploadReader) failLocked(err error) bool {
	if u.err != nil {
		return false
	}
	u.err = err
	if !u.waiting.IsZero() {
		_ = u.ctx.SetReadDeadline(time.Unix(1, 0)) // wakes the read; if it cannot be set, the connection is closed already
	}
	return true
}

// stop ends reading, and waits for a running read. The connection cannot be used for another request unless the body had ended.
func (u *uploadReader) stop() {
	u.mu.Lock()
	u.failLocked(errEnded)
	u.mu.Unlock()
	u.reading.Lock()
	defer u.reading.Unlock()
}

// result returns nil while the upload is running, and then why it has ended.
func (u *uploadReader) result() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.err
}

// unfinished reports whether a part of the body has not been read. u may be nil.
func (u *uploadReader) unfinished() bool { return u != nil && !errors.Is(u.result(), io.EOF) }

// failure returns why this node has ended the upload, or nil. u may be nil.
func (u *uploadReader) failure() *cutoff {
	if u == nil {
		return nil
	}
	cut, _ := errors.AsType[*cutoff](u.result())
	return cut
}
