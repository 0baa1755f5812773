package apitest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	backlog    = 128      // connections that wait for Accept
	bufferSize = 64 << 10 // bytes that one direction of a connection holds
)

// network is a loopback network in memory. Unlike [net.Pipe], its connections have buffers and TCP addresses.
type network struct {
	mu        sync.Mutex // guards what follows
	lastPort  int
	listeners map[string]*memoryListener
}

func newNetwork() *network { return &network{listeners: map[string]*memoryListener{}} }

func (n *network) newAddressLocked() net.Addr {
	n.lastPort++
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1024 + n.lastPort}
}

func (n *network) listen() net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	ln := &memoryListener{network: n, address: n.newAddressLocked(), queue: make(chan net.Conn, backlog)}
	n.listeners[ln.address.String()] = ln
	return ln
}

func (n *network) dial(address string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ln := n.listeners[address]
	if ln == nil || len(ln.queue) == backlog {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	}
	changed := sync.NewCond(new(sync.Mutex))
	client, server := &memoryConn{changed: changed, address: n.newAddressLocked()}, &memoryConn{changed: changed, address: ln.address}
	client.peer, server.peer = server, client
	ln.queue <- server
	return client, nil
}

type memoryListener struct {
	network *network
	address net.Addr
	queue   chan net.Conn
}

func (l *memoryListener) Addr() net.Addr { return l.address }

func (l *memoryListener) Accept() (net.Conn, error) {
	if conn, open := <-l.queue; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l *memoryListener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.network.listeners[l.address.String()] == nil {
		return net.ErrClosed
	}
	delete(l.network.listeners, l.address.String())
	close(l.queue)
	for conn := range l.queue {
		conn.Close()
	}
	return nil
}

// memoryConn is one end of a connection.
type memoryConn struct {
	address net.Addr
	peer    *memoryConn

	changed           *sync.Cond // both ends share it; its lock guards what follows
	received          bytes.Buffer
	closed            bool
	readDue, writeDue time.Time
}

func (c *memoryConn) LocalAddr() net.Addr  { return c.address }
func (c *memoryConn) RemoteAddr() net.Addr { return c.peer.address }

func (c *memoryConn) Read(p []byte) (int, error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		if err := c.checkLocked("read", c.readDue); err != nil {
			return 0, err
		}
		if c.received.Len() > 0 || len(p) == 0 {
			c.changed.Broadcast()
			return c.received.Read(p)
		}
		if c.peer.closed {
			return 0, io.EOF
		}
		c.waitLocked(c.readDue)
	}
}

func (c *memoryConn) Write(p []byte) (written int, _ error) {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	for {
		if err := c.checkLocked("write", c.writeDue); err != nil {
			return written, err
		}
		if c.peer.closed {
			return written, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
		}
		if n := min(len(p)-written, bufferSize-c.peer.received.Len()); n > 0 {
			c.peer.received.Write(p[written : written+n])
			written += n
			c.changed.Broadcast()
		}
		if written == len(p) {
			return written, nil
		}
		c.waitLocked(c.writeDue)
	}
}

// checkLocked returns the error of a socket that is closed, or whose deadline has passed.
func (c *memoryConn) checkLocked(op string, due time.Time) error {
	switch {
	case c.closed:
		return &net.OpError{Op: op, Net: "tcp", Err: net.ErrClosed}
	case !due.IsZero() && !time.Now().Before(due):
		return &net.OpError{Op: op, Net: "tcp", Err: os.ErrDeadlineExceeded}
	}
	return nil
}

// waitLocked waits for a change at either end, or until due if that is not zero.
func (c *memoryConn) waitLocked(due time.Time) {
	if !due.IsZero() {
		defer time.AfterFunc(time.Until(due), func() { _ = c.change(func() {}) }).Stop()
	}
	c.changed.Wait()
}

// change runs edit under the lock, and wakes all reads and writes.
func (c *memoryConn) change(edit func()) error {
	c.changed.L.Lock()
	defer c.changed.L.Unlock()
	if c.closed {
		return net.ErrClosed
	}
	edit()
	c.changed.Broadcast()
	return nil
}

func (c *memoryConn) Close() error { return c.change(func() { c.closed = true }) }
func (c *memoryConn) SetDeadline(t time.Time) error {
	return c.change(func() { c.readDue, c.writeDue = t, t })
}
func (c *memoryConn) SetReadDeadline(t time.Time) error  { return c.change(func() { c.readDue = t }) }
func (c *memoryConn) SetWriteDeadline(t time.Time) error { return c.change(func() { c.writeDue = t }) }
