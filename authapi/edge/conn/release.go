package conn

import (
	"net"
	"time"
)

// This file ends the connections of a node that load balancers should avoid. Behind a TCP balancer, a client reaches another node
// only with a new connection.

// Standing is what the health checks say about a node.
type Standing int

// The standings, from best to worst.
const (
	Preferred Standing = iota // load balancers should use the node
	Stopping                  // it serves correctly, but will soon stop
	Avoided                   // it serves, but it is stale
	Failing                   // it refuses some or all requests
)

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
func (t *Tracker) Review(standing Standing, now time.Time) {
	t.reviewing.Lock()
	defer t.reviewing.Unlock()
	if standing != Failing {
		t.servedAt = now
	}
	var r *release
	if standing != Preferred {
		r = &release{openedBefore: now.Add(-minAge), failing: standing == Failing}
		// Clients that came before the balancer knew of the failure do not wait for minAge.
		noticed := t.servedAt.Add(balancerDelay)
		if r.failing && noticed.After(r.openedBefore) {
			r.openedBefore = noticed
		}
	}
	previous := t.release.Swap(r)
	if r == nil && previous == nil {
		return
	}
	for raw, value := range t.open.Range {
		e := value.(*ending)
		handshaking := !e.used.Load() && now.Sub(e.opened) < minAge
		// A client often sends its next request as soon as a response ends. Only a stale node must not serve that one.
		awaitsNext := standing == Stopping && e.active.Load()
		switch {
		case r == nil || !e.opened.Before(r.openedBefore):
			e.dueSince = time.Time{}
			e.released.Store(false)
		case e.dueSince.IsZero(), handshaking, awaitsNext:
			e.dueSince = now
		case now.Sub(e.dueSince) >= closeDelay:
			e.released.Store(true)
			wakeIfIdle(raw.(net.Conn))
		}
	}
}

// Releases reports whether the response that begins now must be the connection's last. refused means that it is the node's own 503.
func (t *Tracker) Releases(raw net.Conn, refused bool) bool {
	r := t.release.Load()
	if r == nil {
		return false
	}
	e := endingOf(raw)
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
