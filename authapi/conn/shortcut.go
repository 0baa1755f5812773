package conn

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/quiet"
)

// Shortcut answers the simplest requests of a kept connection while the server waits for that connection's next request.
//
// fasthttp's loop keeps a request, a response and a writer for each connection. With many connections these have left the
// processor's cache when they are next used. A Shortcut uses the same parser, handler and writer, but shares them among the
// connections. It also saves a read, and the allocation of a body stream.
//
// It takes a GET or POST of HTTP/1.1 only if one read has brought all of it and nothing else. Anything else reaches the server
// untouched, so only the server reports broken requests. TLS connections have no shortcut. Taken requests do not join a
// [quiet.Batch].
type Shortcut struct {
	// Path reports whether a request for this path, as it was sent, may be taken. It runs before the request is parsed.
	Path func(path []byte) bool
	// Host has the last word. The handler of a taken request must not hijack the connection or read from it.
	Host func(path, host []byte) bool

	server *fasthttp.Server
	desks  sync.Pool
}

// Attach makes the shortcut work for server, on connections of a Gate. Call it before Serve. The server must have its
// time-outs and ReadBufferSize set, and must send no Server header.
func (s *Shortcut) Attach(server *fasthttp.Server) {
	s.server, server.ConnState = server, s.noteState
	s.desks.New = func() any {
		return &desk{in: bufio.NewReaderSize(nil, server.ReadBufferSize), out: bufio.NewWriterSize(nil, server.WriteBufferSize)}
	}
}

// noteState opens the shortcut between two requests. If the server reads then, it has no bytes left and has sent all answers.
func (s *Shortcut) noteState(raw net.Conn, state fasthttp.ConnState) {
	NoteState(raw, state)
	c, ok := raw.(*conn)
	if !ok {
		return
	}
	if state == fasthttp.StateActive {
		c.between.open = false
		c.between.requests++
	} else if state == fasthttp.StateIdle {
		c.between.open = true
		if c.between.sieve == nil {
			c.between.sieve = quiet.Sift(c.stream, func(piece []byte) bool { return s.take(c, piece) })
		}
	}
}

// between is a connection's part of a Shortcut. Only the connection's goroutine uses it, except for state.
type between struct {
	open     bool      // the server waits for the first byte of a request
	over     bool      // the last answer has been sent
	sieve    io.Reader // reads past what the shortcut answers
	requests int       // by the server and the shortcut
	state    atomic.Int32
}

// The values of between.state. A server that shuts down closes the connections that it takes for idle.
const (
	stateWaiting = iota
	stateAnswering
	stateClosing
)

// postponeClose reports whether an answer is under way. The server's read then ends after it, and the server closes again.
func (b *between) postponeClose() bool { return b.state.Swap(stateClosing) == stateAnswering }

// desk is what one request needs.
type desk struct {
	ctx   fasthttp.RequestCtx
	piece bytes.Reader
	in    *bufio.Reader
	out   *bufio.Writer
}

// take answers piece if it is a request for the shortcut. It reports whether the connection should wait for another one.
func (s *Shortcut) take(c *conn, piece []byte) bool {
	path := pathOf(piece)
	if !s.Path(path) {
		return false
	}
	d := s.desks.Get().(*desk)
	defer s.release(d)
	d.ctx.Init2(c, s.server.Logger, false)
	req := &d.ctx.Request
	// A target that cannot be parsed has no path.
	if !d.read(piece, s.server.MaxRequestBodySize) || !bytes.Equal(req.URI().PathOriginal(), path) || !s.Host(path, req.URI().Host()) {
		return false
	}
	b := &c.between
	b.over = !b.state.CompareAndSwap(stateWaiting, stateAnswering)
	if !b.over {
		kept := s.answer(c, d)
		b.over = !b.state.CompareAndSwap(stateAnswering, stateWaiting) || !kept
	}
	return !b.over
}

func (s *Shortcut) release(d *desk) {
	d.ctx.Request.Reset()
	d.ctx.Response.Reset()
	s.desks.Put(d)
}

// pathOf returns the path of the request that piece may begin with.
func pathOf(piece []byte) []byte {
	path := piece[bytes.IndexByte(piece, ' ')+1:]
	path = path[:max(bytes.IndexByte(path, ' '), 0)]
	if query := bytes.IndexByte(path, '?'); query >= 0 {
		return path[:query]
	}
	return path
}

// read parses piece, and reports whether it is exactly one simple request.
func (d *desk) read(piece []byte, maxBody int) bool {
	d.piece.Reset(piece)
	d.in.Reset(&d.piece)
	req := &d.ctx.Request
	h := &req.Header
	if h.Read(d.in) != nil || !h.IsHTTP11() || !h.IsGet() && !h.IsPost() || h.ConnectionClose() || req.MayContinue() {
		return false
	}
	// fasthttp reports the length -1 for a chunked body, and -2 for a request without a length, which has no body.
	const chunked = -1
	length := h.ContentLength()
	return length != chunked && max(length, 0) == d.in.Buffered()+d.piece.Len() && req.ContinueReadBody(d.in, maxBody, false) == nil
}

// answer does for one request what the server's loop does. It reports whether the connection stays open.
func (s *Shortcut) answer(c *conn, d *desk) bool {
	server, resp := s.server, &d.ctx.Response
	resp.Header.SetNoDefaultContentType(server.NoDefaultContentType)
	server.Handler(&d.ctx)
	c.between.requests++
	if most := server.MaxRequestsPerConn; most > 0 && c.between.requests >= most || c.between.state.Load() == stateClosing {
		resp.SetConnectionClose()
	}
	now := time.Now()
	d.out.Reset(c)
	err := errors.Join(c.SetWriteDeadline(now.Add(server.WriteTimeout)), resp.Write(d.out), d.out.Flush(), c.SetReadDeadline(now.Add(server.IdleTimeout)))
	return err == nil && !resp.ConnectionClose()
}
