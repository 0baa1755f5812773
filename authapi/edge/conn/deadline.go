package conn

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// deadline is a connection's deadline in one direction. Setting a real deadline takes as long as a small decision, and fasthttp
// sets three for each request. Nearly all of them only postpone a deadline that is never reached. So a later deadline is only
// noted; if the real one passes, the read or write is retried until the noted one. An earlier deadline is set at once. Safe for
// concurrent use.
type deadline struct {
	mu sync.Mutex
	// want is what was asked for, set what the connection has: never later than want. Zero is none.
	want, set time.Time
	pause     time.Duration // see RetryWrites; 0 for never
}

// change notes a new deadline, and calls apply only if it is earlier than the real one.
func (d *deadline) change(to time.Time, apply func(time.Time) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.want, d.pause = to, 0
	if !later(d.set, to) {
		return nil
	}
	if err := apply(to); err != nil {
		return err
	}
	d.set = to
	return nil
}

// later reports whether a is a later deadline than b.
func later(a, b time.Time) bool { return !b.IsZero() && (a.IsZero() || a.After(b)) }

// extended reports whether to retry after err. If err is a timeout and the noted deadline has not passed, it sets that deadline
// and returns true.
func (d *deadline) extended(err error, apply func(time.Time) error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.want.IsZero() && !d.want.After(time.Now()) {
		return false
	}
	to := d.want
	if d.pause > 0 {
		to = d.nextTryLocked(to)
	}
	if apply(to) != nil {
		return false
	}
	d.set = to
	return true
}

// nextTryLocked returns the time of the next retry, or latest if that is earlier.
func (d *deadline) nextTryLocked(latest time.Time) time.Time {
	if next := time.Now().Add(min(d.pause/8, time.Second)); later(latest, next) {
		return next
	}
	return latest
}

// progressed notes that a retry which began at this time has written some bytes.
func (d *deadline) progressed(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if to := at.Add(d.pause); d.pause > 0 && later(to, d.want) {
		d.want = to
	}
}

// RetryWrites makes a blocked write try again several times within pause, until the connection's write deadline changes. A retry that
// makes progress gets the whole pause again. Linux wakes a writer only once a third of its buffer is free, which can be more than a
// megabyte. Without retries, a slow reader would seem to pause.
func RetryWrites(raw net.Conn, pause time.Duration) {
	own := acceptedOf(raw)
	if own == nil {
		return
	}
	d := &own.writing
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pause = pause
	if to := d.nextTryLocked(d.set); later(d.set, to) && own.Conn.SetWriteDeadline(to) == nil {
		d.set = to
	}
}
