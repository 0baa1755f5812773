package conn

import (
	"errors"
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
}

// change notes a new deadline, and calls apply only if it is earlier than the real one.
func (d *deadline) change(to time.Time, apply func(time.Time) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.want = to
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
	if apply(d.want) != nil {
		return false
	}
	d.set = d.want
	return true
}
