package gateway

import (
	"sync"
	"time"
)

// This file applies idle_timeout. An exchange is idle only if nothing moves in either direction, so each step of one body gives the
// other body its whole time again.
//
// While the exchange waits for its client, the deadlines of the client's connection bound the wait, and the client gets the blame: an
// upstream cannot respond to a body that it has not got. Otherwise one timer bounds the wait for the upstream.

// direction is one of the two bodies of an exchange.
type direction uint8

const (
	uploading direction = iota
	downloading
)

// side is who has to send or take the next piece of a body.
type side uint8

const (
	neitherSide side = iota
	clientSide
	upstreamSide
)

// idleTimer knows for whom each body waits. It is safe for concurrent use.
type idleTimer struct {
	mu      sync.Mutex
	awaited [2]side // by direction
	timer   *time.Timer
	stopped bool
}

// await notes that a body has moved, and now waits for s. The caller must hold neither x.mu nor x.body.mu.
func (x *exchange) await(d direction, s side) {
	switch awaited := x.idle.restart(x, d, s); {
	case d == uploading && awaited[downloading] == clientSide:
		x.renewWriteDeadline()
	case d == downloading && awaited[uploading] == clientSide:
		x.body.renewDeadline()
	}
}

// restart returns for whom the bodies wait now.
func (t *idleTimer) restart(x *exchange, d direction, s side) [2]side {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.awaited[d] = s
	runs := !t.stopped && t.awaited != [2]side{} && t.awaited[uploading] != clientSide && t.awaited[downloading] != clientSide
	switch idle := x.route.Settings.IdleTimeout; {
	case runs && t.timer == nil:
		t.timer = time.AfterFunc(idle, func() { x.cancel(x.route.errUpstreamPaused()) })
	case runs:
		t.timer.Reset(idle)
	case t.timer != nil:
		t.timer.Stop()
	}
	return t.awaited
}

// stop ends the timer for good.
func (t *idleTimer) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
	if t.timer != nil {
		t.timer.Stop()
	}
}
