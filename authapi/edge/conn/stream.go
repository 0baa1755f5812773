package conn

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// streamStep is how many bytes of a stream a slow client must take within each pause. It is one frame.
const streamStep = 16 << 10

// Stream is one request on a [Shared] connection, and takes the connection's place for the handlers. Read returns the request's body,
// and Write sends the response's body. Functions of this package that act on a socket do nothing with a Stream, because they would
// hit its siblings.
//
// As on a socket, a deadline counts only during a read or write, and can be moved. The deadlines of package net/http are final, and
// also end a stream that is merely quiet. The time that the siblings take postpones a deadline (turn.go).
type Stream struct {
	// Tried and Whole say whether the response was written, and whether the client has got all of it. Only the request's goroutine uses them.
	Tried, Whole bool

	shared  *Shared
	marks   uint64 // those of shared when the stream began
	request *http.Request
	ends    chan bool // see Ends

	vouched, readsGain atomic.Bool // see Vouch and LetReadsGain

	left    int64 // bytes of the request's body; negative if that is unknown. Only Read uses it.
	bodyErr error // why the body has broken off; fill sets it before it closes the pipe

	using    sync.Mutex          // held while response is used; lock order: using -> mu
	response http.ResponseWriter // nil after Detach
	written  int64

	mu                sync.Mutex // guards what follows
	body              net.Conn   // the end of a pipe; nil unless Read has needed one
	direct            directRead
	readDue, writeDue time.Time
	renewal           time.Duration // each step moves writeDue this far from then; 0 if it does not
	timer             *time.Timer   // runs expire; nil until the first write
	gain              gain
	writing           bool
	expired           bool // a write has missed its deadline
}

// IsHead reports whether the request's method is HEAD, even if fasthttp could not parse the request.
func (s *Stream) IsHead() bool { return s.request.Method == http.MethodHead }

// Respond sets the response's status, and the header that fill makes. They leave with the first Write or Flush.
func (s *Stream) Respond(status int, fill func(http.Header)) {
	s.using.Lock()
	defer s.using.Unlock()
	if s.response != nil {
		fill(s.response.Header())
		s.response.WriteHeader(status)
	}
}

// Flush sends the response's header.
func (s *Stream) Flush() error { return s.send(nil) }

// Write implements net.Conn. It holds nothing back.
func (s *Stream) Write(p []byte) (n int, _ error) {
	for n < len(p) {
		step := p[n:min(n+streamStep, len(p))]
		if err := s.send(step); err != nil {
			return n, err
		}
		n += len(step)
	}
	return n, nil
}

// Written returns how many bytes Write has sent.
func (s *Stream) Written() int64 {
	s.using.Lock()
	defer s.using.Unlock()
	return s.written
}

// send writes and flushes one step, within the deadline.
func (s *Stream) send(p []byte) (err error) {
	s.using.Lock()
	defer s.using.Unlock()
	if s.response == nil {
		return net.ErrClosed
	}
	if err := s.beginWrite(len(p)); err != nil {
		return err
	}
	if len(p) > 0 {
		_, err = s.response.Write(p)
	}
	// After a Write that was too long for the server's buffer, there is nothing to flush, and this returns at once.
	err = cmp.Or(err, http.NewResponseController(s.response).Flush())
	if err = cmp.Or(s.endWrite(), err); err == nil {
		s.written += int64(len(p))
	}
	return err
}

func (s *Stream) beginWrite(size int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.expired = s.expired || s.isLateLocked(now)
	if s.expired {
		return os.ErrDeadlineExceeded
	}
	s.writing = true
	s.gain.turn, s.gain.noted = turn{began: now, carried: s.shared.sent.Load() + int64(size), siblings: s.shared.writing.Add(1) - 1}, 0
	s.armLocked()
	return nil
}

func (s *Stream) endWrite() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writing = false
	s.armLocked()
	now := time.Now()
	s.gain.note(now, s.shared.sent.Load(), s.shared.writing.Add(-1))
	if s.expired {
		s.shared.overdue.Add(-1)
		return os.ErrDeadlineExceeded
	}
	switch gained := s.gain.take(false); {
	case s.renewal > 0:
		s.writeDue = now.Add(s.renewal)
	case !s.writeDue.IsZero():
		s.writeDue = s.writeDue.Add(gained)
	}
	return nil
}

// isLateLocked reports whether the write deadline has passed, even with all that the stream has gained.
func (s *Stream) isLateLocked(now time.Time) bool {
	for !s.writeDue.IsZero() && !now.Before(s.writeDue) {
		gained := s.gain.take(true)
		if gained == 0 {
			return true
		}
		s.writeDue = s.writeDue.Add(gained)
	}
	return false
}

// armLocked makes the timer run if a write with a deadline is running, and stops it otherwise.
func (s *Stream) armLocked() {
	switch runs := s.writing && !s.writeDue.IsZero(); {
	case runs && s.timer == nil:
		s.timer = time.AfterFunc(time.Until(s.writeDue), s.expire)
	case runs:
		s.timer.Reset(time.Until(s.writeDue))
	case s.timer != nil:
		s.timer.Stop()
	}
}

// expire resets the stream if its write has passed the deadline. The write returns once the reset has left.
func (s *Stream) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.writing || s.expired {
		return
	}
	now := time.Now()
	s.gain.note(now, s.shared.sent.Load(), s.shared.writing.Load()-1)
	if !s.isLateLocked(now) {
		s.armLocked()
		return
	}
	s.expired = true
	s.shared.overdue.Add(1)
	_ = http.NewResponseController(s.response).SetWriteDeadline(time.Unix(1, 0)) // every HTTP/2 response supports it
}

// pace is [PaceWrites] for a stream. The shared socket retries its writes in any case.
func (s *Stream) pace(pause time.Duration, renews bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if renews {
		s.renewal = pause
	}
}

// hungUp reports whether the client has reset the stream, or the connection has ended.
func (s *Stream) hungUp() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.expired && s.request.Context().Err() != nil
}

// Ends tells the server's handler when to return, and whether the client has got the whole response.
func (s *Stream) Ends() <-chan bool { return s.ends }

// End lets the server's handler return. Only the first call counts.
func (s *Stream) End(whole bool) {
	select {
	case s.ends <- whole:
	default:
	}
}

// Abandon says that the client gets nothing more, although the request goes on. A Stream then frees its place in its connection
// for other callers. It still counts for its address.
func Abandon(raw net.Conn) {
	if s, ok := raw.(*Stream); ok {
		s.End(false)
	}
}

// Detach makes further writes fail, so that the server's handler can return. It waits for a running write.
func (s *Stream) Detach() {
	s.using.Lock()
	defer s.using.Unlock()
	s.response = nil
	s.shared.attached.Add(-1)
	var windows int64
	if s.vouched.Swap(true) { // so that a later Vouch does nothing
		windows = 1
	}
	s.shared.backlog.cover(-1, -windows)
}

// Close implements net.Conn. It frees the stream's place, and must be called once.
func (s *Stream) Close() error {
	s.mu.Lock()
	if s.body != nil {
		_ = s.body.Close() // cannot fail
	}
	s.mu.Unlock()
	s.shared.end(s)
	return nil
}

// SetReadDeadline implements net.Conn.
func (s *Stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readDue = t
	s.watchReadLocked()
	if s.body != nil {
		_ = s.body.SetReadDeadline(t) // fails only after the body's end
	}
	return nil
}

// SetWriteDeadline implements net.Conn.
func (s *Stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeDue, s.renewal = t, 0
	s.armLocked()
	return nil
}

// DefaultWriteDeadline sets the write deadline, unless a handler has set one.
func (s *Stream) DefaultWriteDeadline(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeDue.IsZero() {
		s.writeDue = t
	}
}

// SetDeadline implements net.Conn.
func (s *Stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// LocalAddr implements net.Conn.
func (s *Stream) LocalAddr() net.Addr { return s.shared.own.LocalAddr() }

// RemoteAddr implements net.Conn.
func (s *Stream) RemoteAddr() net.Addr { return s.shared.own.RemoteAddr() }

// Handshake does nothing. With ConnectionState, it shows fasthttp that the request has come over TLS.
func (*Stream) Handshake() error { return nil }

// ConnectionState returns that of the shared connection.
func (s *Stream) ConnectionState() tls.ConnectionState { return s.shared.tls.ConnectionState() }

// IsStream reports whether raw is a Stream.
func IsStream(raw net.Conn) bool {
	_, ok := raw.(*Stream)
	return ok
}

// Expired reports whether raw is a Stream that was reset, because a write has missed its deadline.
func Expired(raw net.Conn) bool {
	s, ok := raw.(*Stream)
	if !ok {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.expired
}

// HungUp reports whether the client has reset its stream, or either end has closed the connection.
func HungUp(raw net.Conn) bool {
	if s, ok := raw.(*Stream); ok {
		return s.hungUp()
	}
	return socketHungUp(raw)
}
