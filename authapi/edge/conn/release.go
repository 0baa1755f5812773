package conn

import (
	"net"
	"time"
)

// This file ends the connections of a node that load balancers should avoid. Behind a TCP balancer, a client reaches another node
// only with a new connection.

// Standing is what the health checks say about a node. The values can be combined.
type Standing int

// Preferred means that load balancers should use the node.
const Preferred Standing = 0

// The reasons to avoid a node.
const (
	Stopping Standing = 1 << iota // it will soon stop
	Avoided                       // it serves, but it is stale
	Failing                       // it refuses some or all requests
	// Sole is not a reason by itself. It means that the cluster has no other member to which a client could go.
	Sole
)

func (s Standing) is(reason Standing) bool { return s&reason != 0 }

const (
	// minAge spares clients a handshake for each request if they have no better node.
	minAge = 5 * time.Second
	// balancerDelay is how long a balancer may still send connections to a node that has begun to fail.
	balancerDelay = 1500 * time.Millisecond
	// closeDelay is how long a connection waits for a response that can announce its end. Without that announcement, the close may
	// cross the client's next request.
	closeDelay = time.Second
)

// release says which connections end. It never changes.
type release struct {
	openedBefore time.Time
	failing      bool
}

// Review ends connections unless the node is Preferred, and cuts no response. Call it several times a second.
//
// A response without "Connection: close" promises the client that it can send another request. During the trouble, only a stale node
// breaks that promise, because it could accept a revoked key in that request.
func (t *Tracker) Review(standing Standing, now time.Time) {
	t.reviewing.Lock()
	defer t.reviewing.Unlock()
	if !standing.is(Failing) {
		t.servedAt = now
	}
	r := t.releaseFor(standing, now)
	previous := t.release.Swap(r)
	if r == nil && previous == nil {
		return
	}
	for raw, value := range t.open.Range {
		e := value.(*ending)
		if r == nil {
			e.promised.Store(false)
		} else if e.active.Load() {
			e.promised.Store(true)
		}
		staysIfIdle := standing.is(Sole) || (e.promised.Load() && !standing.is(Avoided))
		handshaking := !e.used.Load() && now.Sub(e.opened) < minAge
		switch {
		case r == nil, staysIfIdle, !e.opened.Before(r.openedBefore):
			e.dueSince = time.Time{}
			e.released.Store(false)
		case e.dueSince.IsZero(), handshaking:
			e.dueSince = now
		case now.Sub(e.dueSince) >= closeDelay:
			e.released.Store(true)
			wakeIfIdle(raw.(net.Conn))
		}
	}
	for s := range t.shared.Range {
		s.(*Shared).review(r, standing, now)
	}
}

// review is Review for an HTTP/2 connection. GOAWAY tells the client which requests to repeat, so no promise holds it back.
func (s *Shared) review(r *release, standing Standing, now time.Time) {
	switch {
	case r == nil, standing.is(Sole), !s.own.ending.opened.Before(r.openedBefore):
		s.dueSince = time.Time{}
	case s.dueSince.IsZero():
		s.dueSince = now
	case now.Sub(s.dueSince) >= closeDelay:
		s.leave()
	}
}

// releaseFor returns which connections end, or nil if none does. The caller holds t.reviewing.
func (t *Tracker) releaseFor(standing Standing, now time.Time) *release {
	if !standing.is(Stopping | Avoided | Failing) {
		return nil
	}
	r := &release{openedBefore: now.Add(-minAge), failing: standing.is(Failing)}
	// Clients that came before the balancer knew of the failure do not wait for minAge.
	noticed := t.servedAt.Add(balancerDelay)
	if r.failing && noticed.After(r.openedBefore) {
		r.openedBefore = noticed
	}
	if standing.is(Stopping) { // the node may be gone before a connection is minAge old
		r.openedBefore = now.Add(time.Hour)
	}
	return r
}

// Releases reports whether the response that begins now must be the connection's last. refused means that it is the node's own 503.
// A Stream's response cannot say so, and Releases sends GOAWAY instead.
func (t *Tracker) Releases(raw net.Conn, refused bool) bool {
	r := t.release.Load()
	if r == nil {
		return false
	}
	if s, ok := raw.(*Stream); ok {
		if r.ends(&s.shared.own.ending, refused) {
			s.shared.leave()
		}
		return false
	}
	e := endingOf(raw)
	if e != nil {
		e.promised.Store(true)
	}
	return r.ends(e, refused)
}

// ends reports whether a response releases its connection. e may be nil.
func (r *release) ends(e *ending, refused bool) bool {
	return (r.failing && refused) || (e != nil && e.opened.Before(r.openedBefore))
}

// wakeIfIdle interrupts the wait for a request. Only the reader ends the connection, because only it knows that none has begun.
func wakeIfIdle(raw net.Conn) {
	own := acceptedOf(raw)
	if own == nil {
		return
	}
	d, now := &own.reading, time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !own.ending.active.Load() && later(d.set, now) {
		d.set = now
		_ = own.Conn.SetReadDeadline(now) // fails only if the connection is closed
	}
}
