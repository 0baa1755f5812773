package conn

import "net"

// A WriteWatcher learns what has become of a response.
type WriteWatcher interface {
	// Written must not use the connection, except through w.
	Written(w Write)
}

// Write is the result of writing a response to a socket.
type Write struct {
	OK   bool // false if a write has failed, or if the connection was closed without one
	conn *conn
}

// Lost reports whether the peer has hung up without acknowledging the response. It makes system calls.
func (w Write) Lost() bool { return socketHungUp(w.conn) && socketUnacknowledged(w.conn) }

// AfterWrite tells w, once, whether the next response has been written to raw. It reports false, and never tells w, if raw is a Stream
// or of another listener. The server needs [Tracker.NoteState].
func AfterWrite(raw net.Conn, w WriteWatcher) bool {
	own := acceptedOf(raw)
	if own == nil {
		return false
	}
	own.cork.mu.Lock()
	defer own.cork.mu.Unlock()
	own.watchers = append(own.watchers, w)
	own.written = false
	if own.writesEnded {
		own.tellWatchers(false)
	}
	return true
}

// noteWrite is called with c.cork.mu held. A success decides nothing yet: a response takes several writes if it is larger than the
// server's buffer, or than a record of TLS.
func (c *conn) noteWrite(ok bool) {
	c.written = ok
	if !ok {
		c.tellWatchers(false)
	}
}

// endResponse is called when the server has stopped writing: it reads, is idle, or closes. If it has written nothing, it keeps the
// response for that of a pipelined request.
func (c *conn) endResponse() {
	if !c.cork.mu.TryLock() {
		return // a write is running, and Close must end it rather than wait for it
	}
	defer c.cork.mu.Unlock()
	if c.written {
		c.tellWatchers(true)
	}
}

// tellWatchers is called with c.cork.mu held.
func (c *conn) tellWatchers(ok bool) {
	for _, w := range c.watchers {
		w.Written(Write{OK: ok, conn: c})
	}
	clear(c.watchers)
	c.watchers = c.watchers[:0]
}

// endWrites follows the close of the socket, which ends a running write.
func (c *conn) endWrites() {
	c.cork.mu.Lock()
	defer c.cork.mu.Unlock()
	c.writesEnded = true
	c.tellWatchers(false)
}
