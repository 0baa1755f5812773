package edge

import (
	"net/http"
	"time"

	"sluice/authapi/edge/conn"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// hasStarted reports whether the node has begun to serve. It does not block.
func (e *Edge) hasStarted() bool { return e.cfg.Started == nil || isClosed(e.cfg.Started) }

// Stop refuses all further requests except health probes, and ends each connection as soon as it is idle.
func (e *Edge) Stop() {
	e.room.Close()
	e.conns.Stop()
}

// GoAway asks the clients of HTTP/2 to send no further requests.
func (e *Edge) GoAway() { e.conns.GoAway() }

// ReviewConnections lets the clients go unless the node is preferred. See [conn.Tracker.Review].
func (e *Edge) ReviewConnections(standing conn.Standing) { e.conns.Review(standing, time.Now()) }

// releases reports whether the client should reconnect after this response. A WebSocket's handshake must keep its Connection header.
func (e *Edge) releases(c *Call) bool {
	refused := c.HTTP.Response.StatusCode() == http.StatusServiceUnavailable && !c.response.proxied()
	return e.conns.Releases(c.HTTP.Conn(), refused) && !c.HTTP.Hijacked()
}

// MarkRequests makes the requests that are running now the earlier ones.
func (e *Edge) MarkRequests() { e.conns.Mark() }

// EarlierRequests returns how many of the requests that MarkRequests has found are still running.
func (e *Edge) EarlierRequests() int { return e.conns.Earlier() }

func (e *Edge) unavailable() bool {
	return e.conns.Stopped() || e.cfg.Unavailable != nil && e.cfg.Unavailable()
}

// AwaitStart waits until the node begins to serve, for as long as a check may wait. If the node then refuses all requests, it returns
// state.ErrUnavailable. It is for calls over gRPC.
func (e *Edge) AwaitStart() error {
	if !e.hasStarted() {
		e.room.AwaitStart(waiting.NewRequest(waiting.Brief, 0, "", nil), e.cfg.Started)
	}
	if e.unavailable() {
		return state.ErrUnavailable
	}
	return nil
}

// holdUntilStart calls awaitStart unless the request is a health probe.
func (e *Edge) holdUntilStart(c *Call) error {
	if e.hasStarted() && !e.unavailable() {
		return nil
	}
	to := e.classify(c.arrival())
	if to.isProbe() {
		return nil
	}
	err := c.awaitStart(to.kind)
	c.response.closeAfter = c.response.closeAfter || e.conns.Stopped()
	return err
}

// AwaitStart is [Edge.AwaitStart] for a handler that also runs in a server of [Edge.NewOpenServer], which holds no request by itself.
func (c *Call) AwaitStart() error {
	if c.edge.hasStarted() && !c.edge.unavailable() {
		return nil
	}
	return c.awaitStart(KindCheck)
}

// awaitStart is [Edge.AwaitStart] for a request of the given kind, whose later waits get what is left of its bound. After a wait, it
// reads the time and the settings again.
func (c *Call) awaitStart(kind Kind) error {
	e := c.edge
	if !e.hasStarted() {
		if c.wait == nil {
			c.wait = c.newWaitAs(kind)
		}
		e.room.AwaitStart(c.wait, e.cfg.Started)
		c.readClockAgain()
	}
	c.use(e.routing.Load()) // The node may have started since the call was made.
	if e.unavailable() {
		return state.ErrUnavailable
	}
	return nil
}

// isProbe reports whether a request that has not been classified yet is a health probe.
func (e *Edge) isProbe(c *Call) bool {
	to := e.classify(c.arrival())
	return to.isProbe()
}

// retryOffer returns the value of X-Forwarded-Retry, if a trusted proxy has sent it.
func (c *Call) retryOffer() []byte {
	if !c.Client.Trusted {
		return nil
	}
	return c.Header.Get(header.XForwardedRetry)
}

// defersToFresh reports whether the proxy should first ask other nodes, because this one may not know of recent revocations. A proxy
// makes no offer in its last attempt, so the request is served even if no node is fresh.
func (e *Edge) defersToFresh(c *Call) bool {
	return e.auth.serveStale && len(c.retryOffer()) > 0 && !e.auth.cluster.Fresh() && !e.isProbe(c)
}
