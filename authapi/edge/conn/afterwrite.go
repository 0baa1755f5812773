package conn

import "net"

// A WriteWatcher learns what has become of a response.
type WriteWatcher interface {
	// Written must not use the connection, except through w.
	Written(w Write)
}

// Write is the result of a write to a socket.
type Write struct {
	OK   bool // false if the write has failed, or if the connection was closed without one
	conn *conn
}

// HungUp is as the function of that name.
func (w Write) HungUp() bool { return socketHungUp(w.conn) }

// AfterWrite tells w of the next write to raw, once. It reports false, and never tells w, if raw is a Stream or of another listener.
func AfterWrite(raw net.Conn, w WriteWatcher) bool {
	own := acceptedOf(raw)
	if own == nil {
		return false
	}
	own.cork.mu.Lock()
	defer own.cork.mu.Unlock()
	own.watchers = append(own.watchers, w)
	if own.writesEnded {
		own.tellWatchers(false)
	}
	return true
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
