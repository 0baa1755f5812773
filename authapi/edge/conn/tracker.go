package conn

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/valyala/fasthttp"
)

// Tracker follows the connections of fasthttp servers. If a server's shutdown times out, fasthttp leaves them open and serves them
// again. Stop ends them. The zero Tracker is ready, and safe for concurrent use.
type Tracker struct {
	open    sync.Map // *ending by net.Conn
	stopped atomic.Bool
}

// NoteState must be the ConnState of each server. [Linger] and [Unused] need it too.
func (t *Tracker) NoteState(raw net.Conn, state fasthttp.ConnState) {
	e := endingOf(raw)
	if e == nil {
		return
	}
	switch state {
	case fasthttp.StateNew:
		t.open.Store(raw, e)
		t.endIfIdle(raw, e)
	case fasthttp.StateActive:
		e.used.Store(true)
		e.active.Store(true)
	case fasthttp.StateIdle:
		e.linger.Store(0) // the body was read to its end
		e.active.Store(false)
		t.endIfIdle(raw, e)
	case fasthttp.StateHijacked, fasthttp.StateClosed:
		t.open.Delete(raw)
	}
}

// Stop ends the idle connections now, and each of the others after its request.
func (t *Tracker) Stop() {
	t.stopped.Store(true)
	for raw, e := range t.open.Range {
		t.endIfIdle(raw.(net.Conn), e.(*ending))
	}
}

// Stopped reports whether Stop was called.
func (t *Tracker) Stopped() bool { return t.stopped.Load() }

// endIfIdle does nothing before Stop. It closes only the reading side, because fasthttp may still have to send the answers to
// pipelined requests.
func (t *Tracker) endIfIdle(raw net.Conn, e *ending) {
	if !t.Stopped() || e.active.Load() {
		return
	}
	if tcp := TCPOf(raw); tcp == nil || tcp.CloseRead() != nil {
		_ = raw.Close()
	}
}
