package gateway

import (
	"bufio"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"sync"
	"time"
)

const (
	// maxResponseHeader bounds the header of an upstream's response, together with the 1xx responses before it, in bytes. It is
	// also the size of a connection's read buffer.
	maxResponseHeader = 16 << 10
	// upstreamIdle is how long an idle connection is kept.
	upstreamIdle = 4 * time.Second
	// safeIdle is shorter than the idle time of common servers (2 s in Gunicorn). After it, a request may meet the server's close on
	// its way. So the connection gets only requests that can be sent again.
	safeIdle = time.Second
	// maxConnAge is the age at which a connection gets no more requests. The next one looks up the upstream's name again.
	maxConnAge = time.Minute
	// connTick is how often a connection that waits for a response or a request wakes up.
	connTick = hangupEvery / 2
)

var errResponseHeader = errors.New("the response's header is longer than 16 KiB")

// upstreamConn is one HTTP/1.1 connection to an upstream.
//
// The request's handler writes. The connection's goroutine, readResponses, reads, even while the connection is idle. So a
// connection that the upstream closes leaves the pool at once, and so does one on which it sends bytes without a request.
//
// A quick request sets no timer. It only notes its deadline, and the connection looks at that on each tick.
type upstreamConn struct {
	pool *connPool
	tcp  net.Conn
	conn net.Conn // tcp, or TLS over it
	in   *bufio.Reader
	left int64 // how many more bytes in may read from conn

	// Both are by the gateway's clock. Whoever has taken the connection from the pool may read them.
	opened, idleSince time.Time

	mu      sync.Mutex // guards what follows; lock order: mu -> exchange.mu, and mu -> upstreams.mu
	user    *exchange  // nil while the connection is idle
	waiting *outgoing  // the request whose response has not begun, or nil
	busy    int        // how many of the request and the response are not complete
	due     time.Time  // when reads fail; zero for never
	armed   time.Time  // the read deadline of conn: the next tick, or due if that is earlier; zero while a body is read
	late    bool       // the request's handler has given up waiting
	closed  bool
}

// result tells the handler whether its response has come.
type result struct {
	err    error
	silent bool // err came before the first byte
	late   bool // the route's timeout has passed, but the connection waits on, and a second result follows
}

// connectionFailed reports whether the error is one of the connection, and not one in what the upstream has sent.
func (r result) connectionFailed() bool {
	_, ofNetwork := errors.AsType[*net.OpError](r.err)
	return r.silent || ofNetwork || errors.Is(r.err, io.ErrUnexpectedEOF)
}

func newUpstreamConn(pool *connPool, tcp, conn net.Conn) *upstreamConn {
	c := &upstreamConn{pool: pool, tcp: tcp, conn: conn}
	c.in = bufio.NewReaderSize(c, maxResponseHeader)
	return c
}

// Read implements io.Reader for c.in.
func (c *upstreamConn) Read(p []byte) (int, error) {
	if c.left <= 0 {
		return 0, errResponseHeader
	}
	for {
		n, err := c.conn.Read(p[:min(int64(len(p)), c.left)])
		c.left -= int64(n)
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.tick() {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

// tick handles a read deadline that has passed, and reports whether reading goes on.
func (c *upstreamConn) tick() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	overdue := !c.due.IsZero() && !time.Now().Before(c.due)
	if overdue && c.waiting != nil && c.waiting.awaitsCost && !c.late {
		c.late, c.due, overdue = true, c.due.Add(maxDrain), false
		c.waiting.responded <- result{err: os.ErrDeadlineExceeded, late: true}
	}
	if overdue {
		c.closeLocked() // now, so that no request takes an idle connection and gets its timeout
		return false
	}
	if c.waiting != nil && !c.late { // a late request has no call any more
		c.user.noteWaiting(c.waiting)
	}
	c.armLocked()
	return true
}

func (c *upstreamConn) armLocked() {
	if c.armed = time.Now().Add(connTick); !c.due.IsZero() && c.due.Before(c.armed) {
		c.armed = c.due
	}
	c.conn.SetReadDeadline(c.armed)
}

// begin reserves the connection for a request. It returns false if the connection is closed. Otherwise out.responded gets one
// value that is not late: an error if the response's header is not complete at due. A zero due sets no deadline.
func (c *upstreamConn) begin(x *exchange, out *outgoing, due time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.user, c.waiting, c.busy, c.late = x, out, 2, false
	c.setDeadlineLocked(due)
	return true
}

func (c *upstreamConn) setDeadlineLocked(due time.Time) {
	if c.due = due; c.armed.IsZero() || !due.IsZero() && due.Before(c.armed) {
		c.armLocked()
	}
}

// expectResponse sets the deadline for the response's header, unless the header has come already.
func (c *upstreamConn) expectResponse(due time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting != nil {
		c.setDeadlineLocked(due)
	}
}

// completed notes that the request was written, or that the response was read. After both, the connection returns to the pool.
func (c *upstreamConn) completed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.busy--; c.busy > 0 || c.closed {
		return
	}
	c.idleSince = c.user.gateway.cfg.Clock()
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
	if c.user != nil {
		c.tcp.Close() // not c.conn, because closing TLS writes and may block
		return
	}
	c.pool.remove(c)
	go c.conn.Close() // TLS sends close_notify, for 5 s at most; some servers log an error without it
}

// readResponses reads responses and passes each to the handler that waits for it. It returns when the connection is closed, or when
// the handler has to read a body itself. The end of that body starts readResponses again.
func (c *upstreamConn) readResponses() {
	for {
		c.left = maxResponseHeader
		_, err := c.in.Peek(1)
		out := c.request()
		if out == nil {
			return
		}
		silent := err != nil
		if err == nil {
			err = c.readHeader(out)
		}
		if err != nil {
			c.close()
			out.responded <- result{err: err, silent: silent}
			return
		}
		more := c.takeBody(out)
		out.responded <- result{}
		if !more {
			return
		}
	}
}

// request returns the request that waits for a response. If none waits, it closes the connection and returns nil.
func (c *upstreamConn) request() *outgoing {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting == nil {
		c.closeLocked()
	}
	return c.waiting
}

// readHeader reads the header of the final response. It drops 1xx responses other than 101.
//
// If either side has named a scheme that signs in the connection, this response is its last. The next caller would act as that user.
func (c *upstreamConn) readHeader(out *outgoing) error {
	for a, signedIn := &out.response, out.signsIn; ; {
		err := a.readHeader(c.in, out.head)
		signedIn = signedIn || a.signsIn
		if err != nil || a.status >= http.StatusOK || a.status == http.StatusSwitchingProtocols {
			a.last = a.last || signedIn
			return err
		}
	}
}

// takeBody copies a body that has arrived with its header. For any other body, it gives the response a reader. It reports whether
// readResponses goes on.
func (c *upstreamConn) takeBody(out *outgoing) (more bool) {
	a := &out.response
	switched := a.status == http.StatusSwitchingProtocols
	whole := !switched && (!a.hasBody || 0 < a.length && a.length <= int64(c.in.Buffered()) && !out.billed)
	c.mu.Lock()
	c.waiting = nil
	if !whole {
		if !c.late {
			c.user.watch()
		}
		c.due, c.armed = time.Time{}, time.Time{} // bodies and tunnels have their own timers
		c.conn.SetReadDeadline(c.armed)
	}
	c.mu.Unlock()
	c.left = math.MaxInt64
	switch {
	case whole:
		if a.hasBody {
			body, _ := c.in.Peek(int(a.length)) // the bytes are buffered, so neither call fails
			a.arrived = append(a.arrived, body...)
			_, _ = c.in.Discard(len(body))
		}
		return c.responseEnded(a.last)
	case switched:
		a.body = switchedConn{c}
	case a.chunked:
		a.body = &streamedBody{c: c, last: a.last, left: -1, chunks: httputil.NewChunkedReader(c.in)}
	default:
		a.body, a.begun = &streamedBody{c: c, last: a.last, left: a.length}, c.in.Buffered() > 0
	}
	return false
}

// responseEnded reports whether another response may follow. If not, it closes the connection.
func (c *upstreamConn) responseEnded(last bool) bool {
	if last || c.in.Buffered() > 0 {
		c.close()
		return false
	}
	c.completed()
	return true
}

// switchedConn is a connection after a 101.
type switchedConn struct{ c *upstreamConn }

// Read implements io.Reader. It begins with the bytes that came with the header.
func (s switchedConn) Read(p []byte) (int, error) { return s.c.in.Read(p) }

// Write implements io.Writer.
func (s switchedConn) Write(p []byte) (int, error) { return s.c.conn.Write(p) }

// Close implements io.Closer.
func (s switchedConn) Close() error { return s.c.conn.Close() }
