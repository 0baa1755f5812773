package conn

import (
	"encoding/binary"
	"net"
	"sync"
	"time"
)

// This file bounds the memory that net/http holds for the HTTP/2 connections of one address.
//
// The bound on streams does not suffice. Callers without a credential could fill the windows of all their streams, and no handler sees the
// requests that net/http refuses itself. So the frames are counted on their way, and a connection is not read while its address has too much.

const (
	// StreamWindow is how many bytes of a request's body may wait for its handler.
	StreamWindow = 512 << 10
	// addressBacklog is the backlog from which an address must wait. It exceeds the windows of one connection.
	addressBacklog = 128 << 20
	// leastBacklog is the backlog that each connection may have besides one head, so that others of its address cannot stop it.
	leastBacklog = 64 << 10
)

// backlog is the memory that net/http may hold for a connection, without what the bound on streams covers: the heads of the streams that
// have a handler, and the windows of those with a credential. A nil backlog counts nothing.
type backlog struct {
	address *addressStreams
	head    int64 // the memory of one request's head
	shrunk  chan struct{}

	mu      sync.Mutex          // guards what follows
	open    map[uint32]struct{} // the streams that have not ended
	newest  uint32              // the highest stream that has begun
	unread  int64               // bytes of bodies for which the connection's window was not renewed
	covered int64
	counted int64 // the part of address.backlog
	closed  bool
}

// cover changes what the bound on streams covers.
func (b *backlog) cover(heads, windows int64) {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.covered += heads*b.head + windows*StreamWindow
		b.recountLocked()
	}
}

// close ends the count, and a wait.
func (b *backlog) close() {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.closed = true
		b.recountLocked()
	}
}

func (b *backlog) recountLocked() {
	size := max(b.unread+int64(len(b.open))*b.head-b.covered, 0)
	if b.closed {
		size = 0
	}
	if size != b.counted {
		b.address.backlog.Add(size - b.counted)
	}
	if size < b.counted {
		select {
		case b.shrunk <- struct{}{}:
		default:
		}
	}
	b.counted = size
}

// await waits until the connection may be read. Each stream's deadlines bound the wait.
func (b *backlog) await() {
	for b.address.backlog.Load() > addressBacklog && b.exceedsLeast() {
		select {
		case <-b.shrunk:
		case <-time.After(writeRetry):
		}
	}
}

func (b *backlog) exceedsLeast() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.counted > b.head+leastBacklog
}

// note counts the frames that begin in p.
func (b *backlog) note(frames *frameScanner, p []byte, fromClient bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for f, rest, ok := frames.next(p); ok; f, rest, ok = frames.next(rest) {
		hasEndFlag := f.kind == frameData || f.kind == frameHeaders
		switch {
		case f.kind == frameReset, !fromClient && hasEndFlag && f.flags&flagEndStream != 0:
			delete(b.open, f.stream)
		case fromClient && f.kind == frameHeaders && f.stream > b.newest:
			b.open[f.stream], b.newest = struct{}{}, f.stream
		case fromClient && f.kind == frameData:
			b.unread += int64(f.length)
		case !fromClient && f.kind == frameWindowUpdate && f.stream == 0:
			b.unread = max(b.unread-int64(f.increment), 0) // the first update renews nothing
		}
	}
	b.recountLocked()
}

// Vouch says that a request has a credential. The other streams of its address then cannot hold its body back.
func Vouch(raw net.Conn) {
	if s, ok := raw.(*Stream); ok && s.vouched.CompareAndSwap(false, true) {
		s.shared.backlog.cover(0, 1)
	}
}

// countedConn is a TLS connection whose frames count for a backlog.
type countedConn struct {
	net.Conn
	backlog *backlog
	in, out frameScanner
}

// Read implements net.Conn.
func (c *countedConn) Read(p []byte) (int, error) {
	if c.backlog == nil {
		return c.Conn.Read(p)
	}
	c.backlog.await()
	n, err := c.Conn.Read(p)
	c.backlog.note(&c.in, p[:n], true)
	return n, err
}

// Write implements net.Conn.
func (c *countedConn) Write(p []byte) (int, error) {
	if c.backlog != nil {
		c.backlog.note(&c.out, p, false)
	}
	return c.Conn.Write(p)
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.backlog.close()
	return c.Conn.Close()
}

// The parts of RFC 9113 that a backlog needs.
const (
	prefaceLength     = 24
	frameHeaderLength = 9
	frameData         = 0
	frameHeaders      = 1
	frameReset        = 3
	frameWindowUpdate = 8
	flagEndStream     = 1
)

// frame is the beginning of a frame.
type frame struct {
	kind, flags byte
	length      int
	stream      uint32
	increment   uint32 // only of a window update
}

// frameScanner finds the frames in one direction of a connection. Unlike a Framer, it takes bytes as they come, and keeps no payload.
type frameScanner struct {
	skip   int // bytes until the next frame
	start  [frameHeaderLength + 4]byte
	filled int
}

// next returns the next frame whose beginning is complete in p, and the rest of p.
func (s *frameScanner) next(p []byte) (f frame, rest []byte, ok bool) {
	skipped := min(s.skip, len(p))
	s.skip, p = s.skip-skipped, p[skipped:]
	p = s.fill(p, frameHeaderLength)
	if s.filled < frameHeaderLength {
		return f, nil, false
	}
	const reserved = 1 << 31
	h := s.start[:]
	f = frame{length: int(binary.BigEndian.Uint32(h) >> 8), kind: h[3], flags: h[4], stream: binary.BigEndian.Uint32(h[5:]) &^ reserved}
	if f.kind == frameWindowUpdate && f.length == 4 {
		p = s.fill(p, len(h))
		if s.filled < len(h) {
			return f, nil, false
		}
		f.increment = binary.BigEndian.Uint32(h[frameHeaderLength:]) &^ reserved
	}
	s.skip, s.filled = frameHeaderLength+f.length-s.filled, 0
	return f, p, true
}

// fill copies from p until start has length bytes, and returns the rest of p.
func (s *frameScanner) fill(p []byte, length int) []byte {
	n := copy(s.start[s.filled:max(length, s.filled)], p)
	s.filled += n
	return p[n:]
}
