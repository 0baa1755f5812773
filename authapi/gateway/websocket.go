package gateway

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// tunnelCheck is how often open tunnels are checked.
const tunnelCheck = 100 * time.Millisecond

// tunnelBuffer is the buffer size for one direction, in bytes.
const tunnelBuffer = 4 << 10

// tunnels are the connections that were upgraded to WebSocket, whose bytes go both ways unread. The request that began one was
// authenticated and counted like any other; what follows is not counted. A tunnel ends with either side, after idle time
// without a byte in either direction, when the same handshake would be refused or go elsewhere, and when the server shuts down:
// then clients come back, to another node.
type tunnels struct {
	edge  *edge.Edge
	state State
	clock cluster.Clock
	mu    sync.Mutex
	all   map[*tunnel]struct{}
	wait  sync.WaitGroup // the tunnels, and the goroutine that checks them
	// closed: none may begin any more. checking: the goroutine runs.
	closed, checking bool
}

// tunnel is one WebSocket connection, from its handshake on.
type tunnel struct {
	in *tunnels
	x  *exchange
	// Once the tunnel is among the others, only the goroutine that checks them uses admitted.
	admitted *edge.Pass
	client   net.Conn
	last     atomic.Int64 // when a byte came, in nanoseconds since begun; 0 during the handshake
	begun    time.Time
	once     sync.Once

	mu   sync.Mutex         // guards what follows
	peer io.ReadWriteCloser // the upstream's side, once there is one
	up   *upstream          // which one that is
	over bool
}

// asksForWebSocket reports whether the request is a WebSocket handshake that the route accepts. Any other upgrade is passed on
// as a plain request.
func asksForWebSocket(c *edge.Call, r *proxy) bool {
	h := &c.HTTP.Request.Header
	if r.Settings.MaxWebSockets == 0 || !h.IsGet() || !h.IsHTTP11() || h.ContentLength() > 0 || h.ContentLength() == -1 {
		return false
	}
	upgrade := h.PeekAll("Upgrade")
	if len(upgrade) != 1 || !web.EqualFold(web.TrimSpace(upgrade[0]), "websocket") || len(h.PeekAll("Sec-Websocket-Key")) != 1 {
		return false
	}
	return listed(connectionList(h.PeekAll("Connection")), []byte("upgrade"))
}

// newTunnel registers a tunnel. It returns state.ErrOverloaded if the route has too many or the server is shutting down.
func (g *Gateway) newTunnel(c *edge.Call, x *exchange) (*tunnel, error) {
	t := &tunnel{in: &g.tunnels, x: x, admitted: c.NewPass(), client: x.conn, begun: time.Now()}
	if x.route.webSockets.Add(1) > int64(x.route.Settings.MaxWebSockets) {
		x.route.webSockets.Add(-1)
		x.gateway.webSocketsBusy.Add(1)
		return nil, state.ErrOverloaded
	}
	if !t.in.add(t) {
		x.route.webSockets.Add(-1)
		return nil, state.ErrOverloaded
	}
	return t, nil
}

// add takes a tunnel in, unless the server shuts down.
func (ts *tunnels) add(t *tunnel) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.closed {
		return false
	}
	if ts.all == nil {
		ts.all = map[*tunnel]struct{}{}
	}
	ts.all[t] = struct{}{}
	ts.wait.Add(1)
	if !ts.checking {
		ts.checking = true
		ts.wait.Add(1)
		go ts.check()
	}
	return true
}

// remove gives a tunnel's place back.
func (t *tunnel) remove() {
	t.in.mu.Lock()
	defer t.in.mu.Unlock()
	if _, in := t.in.all[t]; in {
		delete(t.in.all, t)
		t.x.route.webSockets.Add(-1)
		t.in.wait.Done()
	}
}

// unneeded unregisters a tunnel whose handshake the upstream declined.
func (t *tunnel) unneeded() { t.once.Do(t.remove) }

// end closes both sides and gives the place back. It may be called more than once, from anywhere.
func (t *tunnel) end() {
	t.once.Do(func() {
		t.mu.Lock()
		t.over = true
		peer := t.peer
		t.mu.Unlock()
		if peer != nil {
			_ = peer.Close()
			_ = t.client.Close() // fasthttp closes it again
			t.x.end()
		} else {
			t.x.cancel(errEnded) // the handshake is under way, and whoever sees to it ends the exchange
		}
		t.remove()
	})
}

// attach gives the tunnel its other side, unless it is over already.
func (t *tunnel) attach(peer io.ReadWriteCloser, up *upstream) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.over {
		t.peer, t.up = peer, up
	}
	return !t.over
}

// switchProtocols makes a tunnel of an upstream's 101, and the answer to the client's handshake.
func (g *Gateway) switchProtocols(c *edge.Call, x *exchange, t *tunnel, a *answer) error {
	peer, ok := a.body.(io.ReadWriteCloser)
	key := string(c.HTTP.Request.Header.Peek("Sec-Websocket-Key"))
	if t == nil || !ok || !web.EqualFold(a.header.get("Upgrade"), "websocket") || !listed(a.header.get("Connection"), []byte("upgrade")) ||
		string(a.header.get("Sec-Websocket-Accept")) != webSocketAccept(key) {
		g.log.Warn("upstream failed", "route", x.route.Name, "upstream", x.up.URL, "error", "it switched protocols in a way that was not asked for")
		return errBadGateway()
	}
	if !t.attach(peer, x.up) {
		return state.ErrOverloaded // the server shuts down, or the credential ended meanwhile
	}
	c.SetProxied()
	h := &c.HTTP.Response.Header
	c.HTTP.SetStatusCode(http.StatusSwitchingProtocols)
	copyAnswerHeader(c, x, a)
	h.Set("Connection", "Upgrade")
	h.Set("Upgrade", "websocket")
	if chosen := edge.WithoutCredential(string(h.Peek(edge.SubprotocolHeader))); chosen != "" {
		h.Set(edge.SubprotocolHeader, chosen)
	} else if h.Del(edge.SubprotocolHeader); edge.OffersSubprotocol(&c.HTTP.Request.Header, edge.OwnSubprotocol) {
		h.Set(edge.SubprotocolHeader, edge.OwnSubprotocol)
	}
	takeOver(c, x, t.end, t.run)
	return nil
}

// webSocketAccept returns what a server that understood the handshake answers to its key (RFC 6455, section 4.2.2).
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
		t.pass(t.peer, client)
	}()
	t.pass(client, t.peer)
	t.end()
	<-done // client is fasthttp's again after this
}

// touch notes that the tunnel is in use.
func (t *tunnel) touch() { t.last.Store(int64(time.Since(t.begun))) }

// pass copies from one side to the other.
func (t *tunnel) pass(to io.Writer, from io.Reader) {
	buf := make([]byte, tunnelBuffer)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			t.touch()
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// check ends tunnels that would not be opened any more or that were silent for too long. It ends when there are none.
func (ts *tunnels) check() {
	defer ts.wait.Done()
	ticker := time.NewTicker(tunnelCheck)
	defer ticker.Stop()
	var list []*tunnel
	for {
		<-ticker.C
		list = list[:0]
		ts.mu.Lock()
		for t := range ts.all {
			list = append(list, t)
		}
		if len(list) == 0 {
			ts.checking = false
			ts.mu.Unlock()
			return
		}
		ts.mu.Unlock()
		now, epoch := ts.clock(), ts.state.Epoch()
		for _, t := range list {
			if t.silent() || t.x.wasCut() || !t.entitled(now, epoch) {
				go t.end() // closing a TLS connection may block on a slow client
			}
		}
		clear(list)
	}
}

// silent reports whether no byte came for too long. A handshake that is under way has the timeouts of any request.
func (t *tunnel) silent() bool {
	last := t.last.Load()
	return last > 0 && time.Since(t.begun)-time.Duration(last) > t.x.route.Settings.WebSocketIdleTimeout
}

// entitled reports whether the same handshake would open the tunnel still, and to the same place. Only what may have changed is
// asked again. If this node cannot tell, the tunnel stays, as a request under way does.
func (t *tunnel) entitled(now time.Time, epoch uint64) bool {
	return t.in.edge.StillAdmits(t.admitted, now, epoch, func(next *route.CompiledRoute, path []byte) (same, final bool) {
		t.mu.Lock()
		up := t.up
		t.mu.Unlock()
		// Without an upstream yet, the handshake may still go to one that the route no longer has.
		return next.Settings.WebSocket && t.x.route.leadsAs(next, path, up), up != nil
	})
}

// leadsAs reports whether next would send a request for path to up in the same way as r. A nil up matches any upstream.
func (r *proxy) leadsAs(next *route.CompiledRoute, path []byte, up *upstream) bool {
	return next.Settings.PreserveHost == r.Settings.PreserveHost && bytes.Equal(upstreamPath(next, path), upstreamPath(r.CompiledRoute, path)) &&
		(up == nil || slices.ContainsFunc(next.Upstreams, func(u route.Upstream) bool { return u.URL == up.URL }))
}

// close ends all tunnels and refuses new ones. It waits until they have ended or ctx ends.
func (ts *tunnels) close(ctx context.Context) error {
	ts.mu.Lock()
	ts.closed = true
	var list []*tunnel
	for t := range ts.all {
		list = append(list, t)
	}
	ts.mu.Unlock()
	for _, t := range list {
		go t.end()
	}
	over := make(chan struct{})
	go func() {
		ts.wait.Wait()
		close(over)
	}()
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
