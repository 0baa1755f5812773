package conn

import (
	"io"
	"net"
	"sync/atomic"
	"time"
)

const (
	// LingerBody is the length from which fasthttp closes the connection instead of discarding an unread body.
	LingerBody = 256 << 10
	// lingerExtra is how many bytes a refused client may send beyond the longest body that would have been accepted.
	lingerExtra = 64 << 20
	// minLinger is how many bytes are discarded if the declared body is too long to wait for. A client that reads while it sends
	// finds its response meanwhile.
	minLinger = 2 << 20
	// A refused client must send each lingerPiece bytes within lingerPause, and everything within lingerTime.
	lingerPiece = 32 << 10
	lingerPause = 2 * time.Second
	lingerTime  = 30 * time.Second
)

// ending is what decides how a connection ends.
type ending struct {
	recorded atomic.Bool  // see NoteRecorded
	used     atomic.Bool  // the first byte of a request has come
	active   atomic.Bool  // a request is being read or served
	linger   atomic.Int64 // how many bytes Close discards at most
	// earlier is true if the last request began before Tracker.Mark.
	earlier atomic.Bool
	forget  atomic.Pointer[func()] // removes the connection from its Tracker

	opened   time.Time
	dueSince time.Time   // since when Tracker.Review wants to end the connection; zero if it does not
	promised atomic.Bool // it has had a request since the node ceased to be Preferred
	released atomic.Bool // it ends instead of waiting for another request
}

// endingOf returns nil for a Stream, and for a connection of another listener.
func endingOf(raw net.Conn) *ending {
	if own := acceptedOf(raw); own != nil {
		return &own.ending
	}
	if plain, ok := raw.(*plainConn); ok {
		return &plain.ending
	}
	return nil
}

// Unused reports whether no byte of a request has come yet. A TLS handshake and a PROXY header do not count.
func Unused(raw net.Conn) bool {
	e := endingOf(raw)
	return e != nil && !e.used.Load()
}

// NoteRecorded says that the connection's last request has its record already.
func NoteRecorded(raw net.Conn) {
	if e := endingOf(raw); e != nil {
		e.recorded.Store(true)
	}
}

// Recorded reports whether NoteRecorded was called.
func Recorded(raw net.Conn) bool {
	e := endingOf(raw)
	return e != nil && e.recorded.Load()
}

// Earlier reports whether the connection's request was already running at the last [Tracker.Mark].
func Earlier(raw net.Conn) bool {
	if s, ok := raw.(*Stream); ok {
		return s.shared.isEarlier(s)
	}
	e := endingOf(raw)
	return e != nil && e.earlier.Load()
}

// Linger makes a connection read and discard what the client still sends before it closes. declared is the length of the
// request's body, or less than 1 if that is unknown. accepted is the length of the longest body that its route takes.
func Linger(raw net.Conn, declared, accepted int64) {
	e := endingOf(raw)
	if e == nil {
		return
	}
	most := min(accepted, 1<<60) + lingerExtra
	if declared > most {
		most = minLinger
	}
	e.linger.Store(most)
}

// close must be called before the connection is closed.
func (e *ending) close(raw net.Conn) {
	if forget := e.forget.Swap(nil); forget != nil {
		(*forget)()
	}
	e.drain(raw)
}

// drain closes the sending side and discards input, if Linger was called. Otherwise the system would reset the connection. A
// client that sends before it reads would take that for a network failure and send again. A proxy would mark the node as failed,
// so one client could take all nodes out of its rotation.
func (e *ending) drain(raw net.Conn) {
	left := e.linger.Swap(0)
	tcp, ok := raw.(*net.TCPConn)
	if left == 0 || !ok || tcp.CloseWrite() != nil {
		return
	}
	for began := time.Now(); left > 0; left -= lingerPiece {
		if tcp.SetReadDeadline(time.Now().Add(min(lingerPause, lingerTime-time.Since(began)))) != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, tcp, lingerPiece); err != nil {
			return
		}
	}
}
