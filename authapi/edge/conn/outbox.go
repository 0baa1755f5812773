package conn

import (
	"errors"
	"os"
	"sync"
	"time"
)

// This file writes to the socket of an HTTP/2 connection.

const (
	// outboxSize is how many unsent bytes make a write wait.
	outboxSize = 64 << 10
	// writeRetry is how often a blocked write to a shared socket is tried again, for the reason that [PaceWrites] gives.
	writeRetry = 125 * time.Millisecond
	// resetDelay is how long a socket may take nothing while the reset of a stream waits behind it. Until that reset is written, the
	// stream keeps its upstream.
	resetDelay = time.Second
)

// outbox collects what is written while the socket is busy. TLS would make a system call for each record, and net/http makes at least
// three records of a response, and two of each full frame. Only a connection with unsent bytes has a buffer.
type outbox struct {
	mu      sync.Mutex
	changed sync.Cond
	pending *[]byte // nil if nothing waits for flush
	unsent  int     // bytes in pending, and in the running send
	running bool    // flush runs
	err     error   // of a send; nothing is sent after it
}

// write queues p. It waits while the outbox is full.
func (s *Shared) write(p []byte) (int, error) {
	o := &s.out
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.err == nil && o.unsent >= outboxSize {
		o.changed.Wait()
	}
	if o.err != nil {
		return 0, o.err
	}
	if o.pending == nil {
		o.pending = corkBuffers.Get().(*[]byte)
	}
	*o.pending, o.unsent = append(*o.pending, p...), o.unsent+len(p)
	if !o.running {
		o.running = true
		go s.flush()
	}
	return len(p), nil
}

// flush sends until the outbox is empty.
func (s *Shared) flush() {
	for batch := s.out.next(nil); batch != nil; {
		err := s.send(*batch)
		if err != nil {
			Reset(s.own) // net/http may never write again, and must not wait for a client that lacks its last frames
			s.backlog.close()
		}
		*batch = (*batch)[:0]
		corkBuffers.Put(batch)
		batch = s.out.next(err)
	}
}

// next returns what flush must send after a send with this result, or nil if it must return.
func (o *outbox) next(err error) (batch *[]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		batch = o.pending
	}
	o.pending, o.running, o.err = nil, batch != nil, err
	o.changed.Broadcast()
	return batch
}

// sent makes room for n bytes.
func (o *outbox) sent(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unsent -= n
	o.changed.Broadcast()
}

// await waits until everything is sent, or has failed.
func (o *outbox) await() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.running {
		o.changed.Wait()
	}
}

// send writes p to the socket. How long that may take is for each stream to say. So it gives up only if the socket takes nothing while
// a stream is overdue, or while it has no stream.
func (s *Shared) send(p []byte) error {
	var progressed, nothingOverdue time.Time
	for {
		n, err := s.own.Conn.Write(p)
		p = p[n:]
		s.sent.Add(int64(n))
		s.out.sent(n)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		now := time.Now()
		if n > 0 || progressed.IsZero() {
			progressed, nothingOverdue = now, now
		}
		if s.overdue.Load() == 0 {
			nothingOverdue = now
		}
		unused := s.attached.Load() == 0 && now.Sub(progressed) >= s.own.ad.acceptor.cfg.HTTP.WriteTimeout
		if unused || now.Sub(nothingOverdue) >= resetDelay {
			return err
		}
		if err := s.own.Conn.SetWriteDeadline(now.Add(writeRetry)); err != nil {
			return err
		}
	}
}
