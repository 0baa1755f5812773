package conn

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// This file reads the request's body of a Stream.
//
// Only closing a body of net/http interrupts its Read. A pipe can be read again after a timeout, but costs a goroutine and a copy.
// An upload ends at its first timeout, so it needs no pipe: see [LetReadsGain].

// Read implements net.Conn. The first call makes the server send 100 Continue, if the client waits for that.
func (s *Stream) Read(p []byte) (n int, err error) {
	if s.left == 0 {
		return 0, io.EOF
	}
	wait := turn{began: time.Now(), carried: s.shared.carried(), siblings: s.shared.attached.Load() - 1}
	if pipe := s.openPipe(); pipe != nil {
		n, err = s.readPipe(pipe, p, wait)
	} else {
		n, err = s.readDirectly(p, wait)
	}
	s.left -= int64(n)
	if n > 0 && s.left == 0 { // as from fasthttp, so that the upload has ended before an upstream can respond to it
		return n, io.EOF
	}
	return n, err
}

// DiscardBody drops what has arrived of the request's body, and what will arrive.
func (s *Stream) DiscardBody() { _ = s.request.Body.Close() } // cannot fail

// postponedLocked returns the read deadline plus what a read has earned.
func (s *Stream) postponedLocked(wait *turn, now time.Time) time.Time {
	return s.readDue.Add(wait.earned(now, s.shared.carried(), s.shared.attached.Load()-1))
}

// directRead is the state of reads without a pipe.
type directRead struct {
	turn    // of the running read
	running bool
	expired bool        // a read has missed its deadline
	timer   *time.Timer // runs watchRead; nil until the first read
}

func (s *Stream) readDirectly(p []byte, wait turn) (int, error) {
	s.beginRead(wait)
	n, err := s.request.Body.Read(p)
	switch inTime := s.endRead(); {
	case !inTime:
		return 0, os.ErrDeadlineExceeded
	case err != nil && !errors.Is(err, io.EOF):
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

func (s *Stream) beginRead(wait turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.direct.turn, s.direct.running = wait, true
	s.watchReadLocked()
}

// endRead reports whether a direct read has ended in time.
func (s *Stream) endRead() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.direct.running = false
	s.watchReadLocked()
	return !s.direct.expired
}

// watchReadLocked interrupts a direct read that has passed its deadline, even with all that it has earned. Until then, it keeps the
// timer running.
func (s *Stream) watchReadLocked() {
	d := &s.direct
	if !d.running || s.readDue.IsZero() {
		if d.timer != nil {
			d.timer.Stop()
		}
		return
	}
	now := time.Now()
	switch left := s.postponedLocked(&d.turn, now).Sub(now); {
	case left <= 0:
		d.expired = true
		s.DiscardBody()
	case d.timer == nil:
		d.timer = time.AfterFunc(left, s.watchRead)
	default:
		d.timer.Reset(left)
	}
}

func (s *Stream) watchRead() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchReadLocked()
}

// openPipe returns a pipe with the request's body, or nil if an upload has begun without one.
func (s *Stream) openPipe() net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.body == nil && !s.readsGain.Load() {
		var to net.Conn
		s.body, to = net.Pipe()
		_ = s.body.SetReadDeadline(s.readDue) // the pipe is open
		go s.fill(to)
	}
	return s.body
}

var bodyBuffers = sync.Pool{New: func() any { return new([32 << 10]byte) }}

// fill copies the request's body to a pipe. It returns once that body and the stream are closed, at the latest.
func (s *Stream) fill(to net.Conn) {
	buffer := bodyBuffers.Get().(*[32 << 10]byte)
	defer bodyBuffers.Put(buffer)
	_, s.bodyErr = io.CopyBuffer(to, s.request.Body, buffer[:])
	_ = to.Close() // cannot fail
}

func (s *Stream) readPipe(pipe net.Conn, p []byte, wait turn) (int, error) {
	n, err := pipe.Read(p)
	for errors.Is(err, os.ErrDeadlineExceeded) && s.readsGain.Load() && s.postponePipe(&wait) {
		n, err = pipe.Read(p)
	}
	if errors.Is(err, io.EOF) && s.bodyErr != nil {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

// postponePipe adds what a read has earned to the pipe's deadline, and reports whether the read may go on.
func (s *Stream) postponePipe(wait *turn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	due := s.postponedLocked(wait, now)
	_ = s.body.SetReadDeadline(due) // fails only after the body's end
	return now.Before(due)
}
