package gateway

import (
	"bufio"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
)

const (
	// maxAnswerHeader bounds the header of an upstream's answer, together with the 1xx answers before it, in bytes.
	maxAnswerHeader = 16 << 10
	// answerBuffer is the size of a connection's read buffer, in bytes.
	answerBuffer = 8 << 10
	// upstreamIdle is shorter than the idle time of common servers (5 s in Node.js), so that they rarely close first.
	upstreamIdle = 4 * time.Second
)

var errAnswerHeader = errors.New("the answer's header is longer than 16 KiB")

// upstreamConn is one HTTP/1.1 connection to an upstream.
//
// The request's handler writes. The connection's goroutine, readAnswers, reads, even while the connection is idle. So a
// connection that the upstream closes leaves the pool at once, and bytes that nobody asked for never become the next answer.
type upstreamConn struct {
	pool *connPool
	tcp  net.Conn
	conn net.Conn // tcp, or TLS over it
	in   *bufio.Reader
	left int64 // how many more bytes in may read from conn

	mu      sync.Mutex // guards what follows
	user    *exchange  // nil while the connection is idle
	waiting *outgoing  // the request whose answer has not begun, or nil
	busy    int        // how many of the request and the answer are not complete
	due     time.Time  // the read deadline; zero for none
	closed  bool
}

// answer is what readAnswers passes to the handler.
type answer struct {
	resp   *http.Response
	err    error
	silent bool // err came before the first byte
}

func newUpstreamConn(pool *connPool, tcp, conn net.Conn) *upstreamConn {
	c := &upstreamConn{pool: pool, tcp: tcp, conn: conn}
	c.in = bufio.NewReaderSize(c, answerBuffer)
	return c
}

// Read implements io.Reader for c.in.
func (c *upstreamConn) Read(p []byte) (int, error) {
	if c.left <= 0 {
		return 0, errAnswerHeader
	}
	n, err := c.conn.Read(p[:min(int64(len(p)), c.left)])
	c.left -= int64(n)
	return n, err
}

// begin reserves the connection for a request. It returns false if the connection is closed. Otherwise out.answered gets exactly
// one value: an error if the answer's header is not complete at due. A zero due sets no deadline.
func (c *upstreamConn) begin(x *exchange, out *outgoing, due time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.user, c.waiting, c.busy = x, out, 2
	c.setDeadlineLocked(due)
	return true
}

func (c *upstreamConn) setDeadlineLocked(due time.Time) {
	c.due = due
	c.conn.SetDeadline(due)
}

// expectAnswer sets the deadline for the answer's header, unless the header has come already.
func (c *upstreamConn) expectAnswer(due time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting != nil {
		c.setDeadlineLocked(due)
	}
}

// completed notes that the request was written, or that the answer was read. After both, the connection returns to the pool.
func (c *upstreamConn) completed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy--; c.busy > 0 || c.closed {
		return
	}
	c.user = nil
	c.setDeadlineLocked(time.Now().Add(upstreamIdle))
	if !c.pool.put(c) {
		c.closeLocked()
	}
}

// abort closes the connection if x still uses it.
func (c *upstreamConn) abort(x *exchange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.user == x {
		c.closeLocked()
	}
}

func (c *upstreamConn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeLocked()
}

func (c *upstreamConn) closeLocked() {
	if c.closed {
		return
	}
	c.closed = true
	c.tcp.Close() // not c.conn, because closing TLS writes and may block
	if c.user == nil {
		c.pool.remove(c)
	}
}

// readAnswers reads answers and passes each to the handler that waits for it. It returns when the connection is closed, or when
// the handler has to read a body itself. The end of that body starts readAnswers again.
func (c *upstreamConn) readAnswers() {
	for more := true; more; {
		out, err := c.awaitAnswer()
		if out == nil {
			return
		}
		a := answer{err: err, silent: err != nil}
		if err == nil {
			a.resp, a.err = c.readHeader(out)
		}
		if more = false; a.err == nil {
			more = c.takeBody(out, a.resp)
		} else {
			c.close()
		}
		out.answered <- a
	}
}

// awaitAnswer waits for a byte or an error, and returns the request that waits for it. If no request waits, it closes the
// connection and returns nil.
func (c *upstreamConn) awaitAnswer() (*outgoing, error) {
	c.left = maxAnswerHeader
	for {
		_, err := c.in.Peek(1)
		c.mu.Lock()
		// A request may have taken the connection just as its idle time ended.
		if errors.Is(err, os.ErrDeadlineExceeded) && (c.due.IsZero() || time.Now().Before(c.due)) {
			c.mu.Unlock()
			continue
		}
		out := c.waiting
		if out == nil {
			c.closeLocked()
		}
		c.mu.Unlock()
		return out, err
	}
}

// headRequest tells http.ReadResponse that the answer has no body.
var headRequest = &http.Request{Method: http.MethodHead}

// readHeader reads the header of the final answer. It drops 1xx answers other than 101.
func (c *upstreamConn) readHeader(out *outgoing) (*http.Response, error) {
	var req *http.Request
	if string(out.method) == http.MethodHead {
		req = headRequest
	}
	for {
		resp, err := http.ReadResponse(c.in, req)
		if err != nil || resp.StatusCode/100 != 1 || resp.StatusCode == http.StatusSwitchingProtocols {
			return resp, err
		}
	}
}

// takeBody moves a body that has arrived with its header to out.answerBody, and leaves http.NoBody in resp. For any other body,
// it makes resp.Body read from the connection. It reports whether readAnswers goes on.
func (c *upstreamConn) takeBody(out *outgoing, resp *http.Response) (more bool) {
	switched := resp.StatusCode == http.StatusSwitchingProtocols && resp.Header.Get("Upgrade") != "" &&
		httpguts.HeaderValuesContainsToken(resp.Header["Connection"], "upgrade")
	if n := resp.ContentLength; resp.Body != http.NoBody && 0 < n && n <= int64(c.in.Buffered()) && !out.billed {
		body, _ := c.in.Peek(int(n)) // the bytes are buffered, so neither call fails
		out.answerBody = append(out.answerBody[:0], body...)
		_, _ = c.in.Discard(int(n))
		resp.Body = http.NoBody
	}
	whole := resp.Body == http.NoBody && !switched
	c.mu.Lock()
	c.waiting = nil
	if !whole {
		c.due = time.Time{} // bodies and tunnels have their own timers
		c.conn.SetReadDeadline(c.due)
	}
	c.mu.Unlock()
	c.left = math.MaxInt64
	switch {
	case whole:
		return c.answerEnded(resp)
	case switched:
		c.conn.SetWriteDeadline(time.Time{})
		resp.Body = switchedConn{c}
	default:
		resp.Body = &streamedBody{c: c, resp: resp, src: resp.Body}
	}
	return false
}

// answerEnded reports whether another answer may follow resp. If not, it closes the connection.
func (c *upstreamConn) answerEnded(resp *http.Response) bool {
	if resp.Close || resp.StatusCode < http.StatusOK || c.in.Buffered() > 0 {
		c.close()
		return false
	}
	c.completed()
	return true
}

// streamedBody is the body of an answer, read from the connection.
type streamedBody struct {
	c    *upstreamConn // nil after the end
	resp *http.Response
	src  io.Reader // never closed, because its Close would read the rest
}

// Read implements io.Reader. At the end of the body, the connection becomes free for another request.
func (b *streamedBody) Read(p []byte) (int, error) {
	if b.c == nil {
		return 0, io.EOF
	}
	n, err := b.src.Read(p)
	if err == io.EOF {
		if b.c.answerEnded(b.resp) {
			go b.c.readAnswers()
		}
		b.c = nil
	}
	return n, err
}

// Close implements io.Closer. It closes the connection, unless the body was read to its end.
func (b *streamedBody) Close() error {
	if b.c != nil {
		b.c.close()
	}
	return nil
}

// switchedConn is a connection after a 101.
type switchedConn struct{ c *upstreamConn }

// Read implements io.Reader. It begins with the bytes that came with the header.
func (s switchedConn) Read(p []byte) (int, error) { return s.c.in.Read(p) }

// Write implements io.Writer.
func (s switchedConn) Write(p []byte) (int, error) { return s.c.conn.Write(p) }

// Close implements io.Closer.
func (s switchedConn) Close() error { return s.c.conn.Close() }
