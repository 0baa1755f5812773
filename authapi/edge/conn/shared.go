package conn

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Shared is an HTTP/2 connection. Its streams may belong to different callers, so it holds nothing about a request.
// It is safe for concurrent use.
type Shared struct {
	tls     *tls.Conn
	own     *conn
	address *addressStreams // nil for a trusted proxy
	backlog *backlog        // nil for a trusted proxy
	forget  func()          // removes it from its Tracker

	leave    func() // closes leaving; later calls do nothing
	leaving  chan struct{}
	dueSince time.Time // as ending.dueSince

	out outbox

	sent, received atomic.Int64 // bytes on the socket

	attached atomic.Int32 // streams that can still be written to
	writing  atomic.Int32 // streams within a write
	overdue  atomic.Int32 // those of them that have been reset

	served  sync.WaitGroup
	mu      sync.Mutex // guards what follows
	closed  bool
	running int
	earlier int    // how many of the running streams began before the last mark
	marks   uint64 // how often mark was called
}

// addressStreams counts the streams of all connections of one address.
type addressStreams struct {
	network netip.Addr
	open    atomic.Int64
	backlog atomic.Int64 // the sum of theirs
	conns   int          // admission.mu guards it
}

// Share makes t follow the streams of a connection in place of the connection. It returns nil unless raw is a TLS connection from
// [Acceptor.Listen]. maxHead is the size of the largest head that net/http accepts. The caller must call Close.
func (t *Tracker) Share(raw net.Conn, maxHead int) *Shared {
	secure, _ := raw.(*tls.Conn)
	own := acceptedOf(raw)
	if secure == nil || own == nil {
		return nil
	}
	s := &Shared{tls: secure, own: own, address: own.ad.share(own), leaving: make(chan struct{})}
	s.leave, s.forget = sync.OnceFunc(func() { close(s.leaving) }), func() { t.shared.Delete(s) }
	s.out.changed.L = &s.out.mu
	if s.address != nil {
		head := 2 * int64(maxHead) // many short fields take more memory than their size
		s.backlog = &backlog{address: s.address, head: head, shrunk: make(chan struct{}, 1), open: map[uint32]struct{}{}}
	}
	own.ending.active.Store(true) // a Review that is running must not take the connection for idle
	t.open.Delete(raw)
	own.shared.Store(s)
	_ = own.Conn.SetWriteDeadline(time.Now().Add(writeRetry)) // if the connection is closed, the write fails too
	t.shared.Store(s, nil)
	if t.goingAway.Load() {
		s.leave()
	}
	return s
}

// share returns the count for the streams of c, or nil if its address has no bound.
func (ad *admission) share(c *conn) *addressStreams {
	ad.mu.Lock()
	defer ad.mu.Unlock()
	if !c.counted.IsValid() {
		return nil
	}
	a := ad.addressStreams[c.counted]
	if a == nil {
		a = &addressStreams{network: c.counted}
		ad.addressStreams[c.counted] = a
	}
	a.conns++
	return a
}

// Decrypted returns the connection that net/http must serve, as HTTP/2 without TLS. Call it once.
func (s *Shared) Decrypted() net.Conn {
	return &countedConn{Conn: s.tls, backlog: s.backlog, in: frameScanner{skip: prefaceLength}}
}

// carried returns the bytes of both directions.
func (s *Shared) carried() int64 { return s.sent.Load() + s.received.Load() }

// Leaving is closed when the client should be sent GOAWAY.
func (s *Shared) Leaving() <-chan struct{} { return s.leaving }

// Close waits until all streams are closed. They may outlive the socket, because a response can be read on for its cost.
func (s *Shared) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.served.Wait()
	s.forget()
	if a, ad := s.address, s.own.ad; a != nil {
		ad.mu.Lock()
		defer ad.mu.Unlock()
		if a.conns--; a.conns == 0 {
			delete(ad.addressStreams, a.network)
		}
	}
}

// Open returns the Stream of a request, or nil if its address or the listener has too many. The caller must call Detach before its
// handler returns, and Close when the request has ended.
func (s *Shared) Open(w http.ResponseWriter, r *http.Request) *Stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || !s.takePlace() {
		return nil
	}
	s.served.Add(1)
	s.attached.Add(1)
	s.backlog.cover(1, 0)
	s.running++
	return &Stream{shared: s, marks: s.marks, request: r, response: w, left: r.ContentLength, ends: make(chan bool, 1)}
}

// takePlace counts a stream under both bounds on connections, and reports whether there was room.
func (s *Shared) takePlace() bool {
	ad := s.own.ad
	if s.address != nil && !increaseUpTo(&s.address.open, ad.perIP) {
		ad.refuse(ad.acceptor.Untranslated(peerAddr(s.own.RemoteAddr())))
		return false
	}
	if increaseUpTo(&ad.streams, cap(ad.slots)) {
		return true
	}
	ad.refused.Add(1)
	if s.address != nil {
		s.address.open.Add(-1)
	}
	return false
}

// increaseUpTo adds one to n unless it has reached most, and reports whether it has done so.
func increaseUpTo(n *atomic.Int64, most int) bool {
	for old := n.Load(); old < int64(most); old = n.Load() {
		if n.CompareAndSwap(old, old+1) {
			return true
		}
	}
	return false
}

// end frees the place of a stream.
func (s *Shared) end(stream *Stream) {
	s.own.ad.streams.Add(-1)
	if s.address != nil {
		s.address.open.Add(-1)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if stream.marks < s.marks {
		s.earlier--
	}
	s.served.Done()
}

// mark makes the streams that are running now the earlier ones.
func (s *Shared) mark() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marks++
	s.earlier = s.running
}

func (s *Shared) countEarlier() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.earlier
}

func (s *Shared) isEarlier(stream *Stream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return stream.marks < s.marks
}
