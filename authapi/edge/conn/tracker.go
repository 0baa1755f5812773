package conn

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"
)

// Tracker follows the connections of fasthttp servers. If a server's shutdown times out, fasthttp leaves them open and serves them
// again. Stop ends them. The zero Tracker is ready, and safe for concurrent use.
type Tracker struct {
	open      sync.Map // *ending by net.Conn
	shared    sync.Map // the keys are the *Shared, which open lacks
	stopped   atomic.Bool
	goingAway atomic.Bool
	release   atomic.Pointer[release] // nil while the node is Preferred

	reviewing sync.Mutex // guards servedAt, and each dueSince
	servedAt  time.Time  // the last Review at which the node was not Failing
}

// NoteState must be the ConnState of each server. [Linger], [Unused] and [AfterWrite] need it too.
func (t *Tracker) NoteState(raw net.Conn, state fasthttp.ConnState) {
	e := endingOf(raw)
	if e == nil {
		return
	}
	switch state {
	case fasthttp.StateNew:
		e.opened = time.Now()
		t.open.Store(raw, e)
		forget := func() { t.open.Delete(raw) }
		e.forget.Store(&forget)
		t.endIfIdle(raw, e)
	case fasthttp.StateActive:
		e.used.Store(true)
		if e.earlier.Load() { // a load is cheaper than a store
			e.earlier.Store(false)
		}
		e.active.Store(true)
	case fasthttp.StateIdle:
		if own := acceptedOf(raw); own != nil {
			own.endResponse()
		}
		e.linger.Store(0) // the body was read to its end
		e.active.Store(false)
		t.endIfIdle(raw, e)
	case fasthttp.StateClosed:
		t.open.Delete(raw)
	case fasthttp.StateHijacked: // its response goes on until the connection is closed
	}
}

// Mark makes the requests that are running now the earlier ones.
func (t *Tracker) Mark() {
	for _, value := range t.open.Range {
		e := value.(*ending)
		e.earlier.Store(e.active.Load())
	}
	for s := range t.shared.Range {
		s.(*Shared).mark()
	}
}

// Earlier returns how many of the requests that Mark has found are still running.
func (t *Tracker) Earlier() (n int) {
	for _, value := range t.open.Range {
		if e := value.(*ending); e.earlier.Load() && e.active.Load() {
			n++
		}
	}
	for s := range t.shared.Range {
		n += s.(*Shared).countEarlier()
	}
	return n
}

// GoAway sends GOAWAY on all HTTP/2 connections, and on those to come. fasthttp's shutdown would only wait for them.
func (t *Tracker) GoAway() {
	t.goingAway.Store(true)
	for s := range t.shared.Range {
		s.(*Shared).leave()
	}
}

// Stop ends the idle connections now, and each of the others after its requests.
func (t *Tracker) Stop() {
	t.stopped.Store(true)
	t.GoAway()
	for raw, e := range t.open.Range {
		t.endIfIdle(raw.(net.Conn), e.(*ending))
	}
}

// Stopped reports whether Stop was called.
func (t *Tracker) Stopped() bool { return t.stopped.Load() }

// endIfIdle does nothing before Stop. It closes only the reading side, because fasthttp may still have to send the responses to
// pipelined requests.
func (t *Tracker) endIfIdle(raw net.Conn, e *ending) {
	if !t.Stopped() || e.active.Load() {
		return
	}
	if tcp := TCPOf(raw); tcp == nil || tcp.CloseRead() != nil {
		_ = raw.Close()
	}
}
