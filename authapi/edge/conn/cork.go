package conn

import (
	"net"
	"sync"
)

// cork collects a connection's writes below TLS, which makes a system call for each record. Only a corked connection has a buffer.
type cork struct {
	mu      sync.Mutex // held during a write, because TLS also writes from a goroutine that reads
	pending *[]byte    // nil unless the connection is corked
}

var corkBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Cork holds back what is written to raw, until [Uncork]. The caller bounds those bytes, and must not wait for anything in between.
// Both functions do nothing with a connection of another listener.
func Cork(raw net.Conn) {
	own := acceptedOf(raw)
	if own == nil {
		return
	}
	own.cork.mu.Lock()
	defer own.cork.mu.Unlock()
	if own.cork.pending == nil {
		own.cork.pending = corkBuffers.Get().(*[]byte)
	}
}

// Uncork sends what was held back, in one write. After an error, all further writes fail.
func Uncork(raw net.Conn) error {
	own := acceptedOf(raw)
	if own == nil {
		return nil
	}
	own.cork.mu.Lock()
	defer own.cork.mu.Unlock()
	pending := own.cork.pending
	if pending == nil {
		return nil
	}
	_, err := own.write(*pending)
	if err != nil {
		own.refused.Store(true) // the layers above believe that these bytes were sent
	}
	own.cork.pending, *pending = nil, (*pending)[:0]
	corkBuffers.Put(pending)
	return err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	c.cork.mu.Lock()
	defer c.cork.mu.Unlock()
	if pending := c.cork.pending; pending != nil {
		*pending = append(*pending, p...)
		return len(p), nil
	}
	return c.write(p)
}
