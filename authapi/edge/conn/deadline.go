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
	pause     time.Duration // see PaceWrites; 0 if it does not apply
	renews    bool          // each step gives the client its pause again
}

// change notes a new deadline, and calls apply only if it is earlier than the real one.
func (d *deadline) change(to time.Time, apply func(time.Time) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.want, d.pause, d.renews = to, 0, false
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

// writeStep is how many bytes a slow client must take within each pause, however large a write is.
const writeStep = 4 << 10

// progressed notes that the client has taken one step.
func (d *deadline) progressed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.renews {
		d.want = time.Now().Add(d.pause)
	}
}

// PaceWrites makes a blocked write go on in small steps, and tries each several times within pause. With renews, each step moves the
// write deadline to pause from then. It lasts until the connection's write deadline changes.
//
// Linux wakes a writer only once a third of its buffer is free, which can be more than a megabyte. Without the retries, a slow reader
// would seem to pause.
func PaceWrites(raw net.Conn, pause time.Duration, renews bool) {
	if s, ok := raw.(*Stream); ok {
		s.pace(pause, renews)
		return
	}
	own := acceptedOf(raw)
	if own == nil {
		return
	}
	d := &own.writing
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pause, d.renews = pause, renews
	if to := d.nextTryLocked(d.set); later(d.set, to) && own.Conn.SetWriteDeadline(to) == nil {
		d.set = to
	}
}
