package gateway

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// tunnelBuffer is the buffer size for one direction, in bytes.
const tunnelBuffer = 4 << 10

// tunnel is one WebSocket connection, from its handshake on. The handshake is authenticated and counted like any request. After it,
// bytes go both ways unread and uncounted.
type tunnel struct {
	stream *stream
	x      *exchange
	held   *holding     // its place in max_websockets
	last   atomic.Int64 // when a byte came, in nanoseconds since begun; 0 during the handshake
	begun  time.Time
	once   sync.Once

	mu   sync.Mutex         // guards what follows
	peer io.ReadWriteCloser // the upstream's side, once there is one
	over bool
}

// asksForWebSocket reports whether the request is a WebSocket handshake that the route accepts. Any other upgrade is passed on
// as a plain request.
func asksForWebSocket(c *edge.Call, r *proxy) bool {
	h := &c.HTTP.Request.Header
	if r.Settings.MaxWebSockets == 0 || !h.IsGet() || !h.IsHTTP11() || h.ContentLength() > 0 || h.ContentLength() == -1 {
		return false
	}
	upgrade := c.Header.Values(header.Upgrade)
	if len(upgrade) != 1 || !web.EqualFold(upgrade[0], "websocket") || len(c.Header.Values(header.SecWebSocketKey)) != 1 {
		return false
	}
	return slices.ContainsFunc(c.Header.Values(header.Connection), func(line []byte) bool { return web.Listed(line, []byte("upgrade")) })
}

// noteDroppedUpgrade tells the operators once that a route passes a request on without its Upgrade header. Clients report only a
// status that they did not expect, or fall back to polling.
func (r *proxy) noteDroppedUpgrade(c *edge.Call) {
	upgrade := c.Header.Get(header.Upgrade)
	if len(upgrade) == 0 {
		return
	}
	kind := warning.OtherUpgrade
	if web.Listed(upgrade, []byte("websocket")) {
		kind = warning.BadHandshake
		if !r.Settings.WebSocket {
			kind = warning.WebSocketOff
			c.Blame(r.Setting("websocket", false))
		}
	}
	r.gateway.cfg.Warnings.Report(kind, r.Name, func() []any { return []any{"route", r.Name, c.LogIDs()} })
}

// newTunnel registers a tunnel. The error is a 503 if the route has too many or the server is shutting down.
func (g *Gateway) newTunnel(c *edge.Call, x *exchange) (*tunnel, error) {
	s := &stream{x: x, admitted: c.NewPass(), asked: true}
	s.tunnel = &tunnel{stream: s, x: x, held: newHolding(c, x, s, heldStream), begun: time.Now()}
	err := g.streams.addWebSocket(s.tunnel)
	if errors.Is(err, errTooManyWebSockets) {
		g.webSocketsBusy.Add(1)
		x.route.noteFull(c, "max_websockets", x.route.Settings.MaxWebSockets, g.streams.socketFiller(x.route))
	}
	if err != nil {
		return nil, err
	}
	return s.tunnel, nil
}

// unneeded unregisters a tunnel whose handshake the upstream declined.
func (t *tunnel) unneeded() { t.once.Do(func() { t.x.gateway.streams.remove(t.stream) }) }

// end closes both sides and gives the place back. It may be called more than once, from anywhere.
func (t *tunnel) end() {
	t.once.Do(func() {
		t.mu.Lock()
		t.over = true
		peer := t.peer
		t.mu.Unlock()
		if peer != nil {
			_ = peer.Close()
			_ = t.x.conn.Close() // fasthttp closes it again
			t.x.end()
		} else {
			t.x.cancel(errEnded) // the handshake is under way, and whoever sees to it ends the exchange
		}
		t.x.gateway.streams.remove(t.stream)
	})
}

// attach gives the tunnel its other side, unless it is over already.
func (t *tunnel) attach(peer io.ReadWriteCloser) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.over {
		t.peer = peer
	}
	return !t.over
}

// switchProtocols makes a tunnel of an upstream's 101, and the response to the client's handshake.
func (g *Gateway) switchProtocols(c *edge.Call, x *exchange, t *tunnel, a *response) error {
	peer, ok := a.body.(io.ReadWriteCloser)
	key := string(c.Header.Get(header.SecWebSocketKey))
	if t == nil || !ok || !web.EqualFold(a.header.get("Upgrade"), "websocket") || !web.Listed(a.header.get("Connection"), []byte("upgrade")) ||
		string(a.header.get("Sec-Websocket-Accept")) != webSocketAccept(key) {
		g.cfg.Logger.Warn("upstream failed", "route", x.route.Name, "upstream", x.up.URL, "error", "it switched protocols in a way that was not asked for")
		return errBadGateway()
	}
	if !t.attach(peer) {
		return state.ErrOverloaded // the server shuts down, or the credential ended meanwhile
	}
	t.stream.up.Store(x.up)
	x.hold(c, t.stream, heldStream)
	c.SetProxied()
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusSwitchingProtocols)
	copyResponseHeader(c, x, a)
	h.Set("Connection", "Upgrade")
	h.Set("Upgrade", "websocket")
	if chosen := edge.WithoutCredential(string(h.Peek(edge.SubprotocolHeader))); chosen != "" {
		h.Set(edge.SubprotocolHeader, chosen)
	} else if h.Del(edge.SubprotocolHeader); edge.OffersSubprotocol(c.Header, edge.OwnSubprotocol) {
		h.Set(edge.SubprotocolHeader, edge.OwnSubprotocol)
	}
	takeOver(c, x, t.end, t.run)
	return nil
}

// webSocketAccept returns the response to a handshake's key from a server that understood it (RFC 6455, section 4.2.2).
func webSocketAccept(key string) string {
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) // RFC 6455 requires SHA-1; it protects nothing here
	return base64.StdEncoding.EncodeToString(sum[:])
}

// run passes bytes until either side ends. client reads what fasthttp has read already first.
func (t *tunnel) run(client net.Conn) {
	defer t.end()
	t.x.unwatch() // from here on, a read notices a hang-up
	t.touch()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer t.x.gateway.recovered("tunnel")
		defer t.end()
		t.pass(t.peer, client, new(atomic.Int64))
	}()
	t.pass(client, t.peer, &t.x.delivered)
	t.end()
	<-done // client is fasthttp's again after this
}

// touch notes that the tunnel is in use.
func (t *tunnel) touch() { t.last.Store(int64(time.Since(t.begun))) }

// pass copies from one side to the other, and counts the bytes in passed.
func (t *tunnel) pass(to io.Writer, from io.Reader, passed *atomic.Int64) {
	buf := make([]byte, tunnelBuffer)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			t.touch()
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
			passed.Add(int64(n))
		}
		if err != nil {
			return
		}
	}
}

// idle reports whether no byte came for too long. A handshake that is under way has the timeouts of any request.
func (t *tunnel) idle() bool {
	last := t.last.Load()
	return last > 0 && time.Since(t.begun)-time.Duration(last) > t.x.route.Settings.WebSocketIdleTimeout
}

// leadsAs reports whether next would send a request for path to up in the same way as r. A nil up matches any upstream.
func (r *proxy) leadsAs(next *route.CompiledRoute, path []byte, up *upstream) bool {
	return next.Settings.PreserveHost == r.Settings.PreserveHost && bytes.Equal(upstreamPath(next, path), upstreamPath(r.CompiledRoute, path)) &&
		(up == nil || slices.ContainsFunc(next.Upstreams, func(u route.Upstream) bool { return u.URL == up.URL }))
}
