package gateway

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// streamCheck is how often open streams are checked.
const streamCheck = 100 * time.Millisecond

// stream is an exchange that may never end by itself: a WebSocket from its handshake on, or an event stream from its header on.
type stream struct {
	x      *exchange
	tunnel *tunnel // nil for an event stream
	// admitted is nil if mustFinish can never turn false. Once the stream is registered, only streams.check uses the Pass.
	admitted *edge.Pass
	asked    bool // the request is a WebSocket's handshake, or asksToSubscribe

	up atomic.Pointer[upstream] // nil during a WebSocket's handshake
}

// asksToSubscribe reports whether the request is one with which clients subscribe to events: a GET, or MCP's POST.
func (out *outgoing) asksToSubscribe() bool {
	for name, value := range out.headers() {
		if string(name) == "Mcp-Method" && string(value) == "subscriptions/listen" {
			return true
		}
	}
	return out.methodIn(http.MethodGet)
}

// subscribes reports whether the stream is a subscription: it has no end of its own, and its client can open it again. A client
// chooses its method and its headers. So if a cost is read, the upstream must confirm the subscription, and the result may turn true later.
// s may be nil.
func (s *stream) subscribes() bool {
	return s != nil && s.asked && (s.tunnel != nil || !s.x.costIsRead || s.x.billing.confirmed.Load())
}

// mustFinish reports whether the stream runs to its end, because its cost comes there and a customer can revoke its own token.
func (s *stream) mustFinish() bool { return s.x.costIsRead && !s.subscribes() }

// end ends the stream although both sides would go on. It may block, because closing TLS writes to the peer.
func (s *stream) end(cause error) {
	s.x.cancel(cause)
	if s.tunnel != nil {
		s.tunnel.end()
	}
}

// followEvents registers a response that is an event stream.
func (g *Gateway) followEvents(c *edge.Call, x *exchange, out *outgoing) {
	s := &stream{x: x, asked: out.asksToSubscribe()}
	s.up.Store(x.up)
	if s.asked || !x.costIsRead {
		s.admitted = x.handOverPass(c)
	}
	if s.asked {
		s.admitted.FollowSettings()
	}
	x.events = s
	g.streams.mu.Lock()
	defer g.streams.mu.Unlock()
	g.streams.addLocked(s)
}

// streams holds the open streams of all routes. It ends those whose caller has lost access, the WebSockets that make room
// in max_websockets, and the subscriptions of a node that stops.
type streams struct {
	edge  *edge.Edge
	state State
	clock replica.Clock

	stopping atomic.Bool // subscriptions end if their request is older than the stop
	closed   atomic.Bool // all subscriptions end

	mu       sync.Mutex // guards what follows, and socketHoldings; lock order: mu -> upstreams.mu
	all      map[*stream]struct{}
	checking bool // check runs
	checker  sync.WaitGroup

	// halted means that the state must not be read any more. A writer holds both mu and halting, so a reader needs either.
	halting sync.RWMutex
	halted  bool
}

func (ss *streams) addLocked(s *stream) {
	if ss.all == nil {
		ss.all = map[*stream]struct{}{}
	}
	ss.all[s] = struct{}{}
	if !ss.checking && !ss.halted {
		ss.checking = true
		ss.checker.Go(ss.check)
	}
}

// addWebSocket registers a handshake. The error is a 503 if the route has no room for it, or if the server is shutting down.
func (ss *streams) addWebSocket(t *tunnel) error {
	r := t.x.route
	bound := r.Settings.MaxWebSockets
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.closed.Load() {
		return state.ErrOverloaded
	}
	if r.webSockets.Load() >= int64(bound) {
		victim := r.socketHoldings.victim(t.held.caller, t.held.holder, bound)
		if victim == nil {
			return errTooManyWebSockets
		}
		ss.removeLocked(victim.stream)
		if victim.stream.up.Load() != nil {
			victim.x.leaveUpstream()
		}
		victim.evict("max_websockets", bound)
	}
	r.webSockets.Add(1)
	r.socketHoldings.add(t.held)
	ss.addLocked(t.stream)
	return nil
}

// socketFiller returns who has filled a route's max_websockets.
func (ss *streams) socketFiller(r *proxy) filler {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return r.socketHoldings.filler(r.Settings.MaxWebSockets)
}

// remove unregisters a stream. Later calls do nothing.
func (ss *streams) remove(s *stream) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.removeLocked(s)
}

func (ss *streams) removeLocked(s *stream) {
	if _, open := ss.all[s]; !open {
		return
	}
	delete(ss.all, s)
	if s.tunnel != nil {
		s.x.route.webSockets.Add(-1)
		s.x.route.socketHoldings.remove(s.tunnel.held)
	}
}

// check ends the streams that must not go on. It returns when none is open.
func (ss *streams) check() {
	ticker := time.Tick(streamCheck)
	var list []*stream
	for range ticker {
		ss.mu.Lock()
		list = slices.AppendSeq(list[:0], maps.Keys(ss.all))
		goesOn := len(list) > 0 && !ss.halted
		ss.checking = goesOn
		ss.mu.Unlock()
		if !goesOn {
			return
		}
		now, epoch := ss.clock(), ss.state.Epoch()
		for _, s := range list {
			if cause := ss.causeToEnd(s, now, epoch); cause != nil {
				go s.end(cause)
			}
		}
		clear(list)
	}
}

// causeToEnd returns why the stream must not go on, or nil.
func (ss *streams) causeToEnd(s *stream, now time.Time, epoch uint64) error {
	switch {
	case s.tunnel != nil && s.x.wasCut():
		return s.x.cancelled()
	case s.tunnel != nil && s.tunnel.idle():
		return s.x.route.errWebSocketIdle()
	case s.mustFinish():
		return nil
	case s.x.billing.drainsSubscription():
		return errClientGone
	case !ss.stops(s) && ss.admits(s, now, epoch):
		return nil
	case s.subscribes():
		return errSubscriptionEnded
	}
	return errAccessLost
}

// stops reports whether the node's stop ends the stream now. A node that keeps serving accepts new subscriptions until it closes.
// Otherwise their clients would spend their limits on reconnecting.
func (ss *streams) stops(s *stream) bool {
	if !s.subscribes() {
		return false
	}
	if ss.closed.Load() {
		return true
	}
	return ss.stopping.Load() && conn.Earlier(s.x.conn)
}

// admits reports whether the stream's request would still be admitted, and go to the same place. If this node cannot tell, the stream
// stays, as a running request does.
func (ss *streams) admits(s *stream, now time.Time, epoch uint64) bool {
	return ss.edge.StillAdmits(s.admitted, now, epoch, func(next *route.CompiledRoute, path []byte) (same, final bool) {
		up := s.up.Load()
		if s.tunnel != nil && !next.Settings.WebSocket {
			return false, true
		}
		// Without an upstream yet, the handshake may still go to one that the route no longer has.
		return s.x.route.leadsAs(next, path, up), up != nil
	})
}

// admitsTransfer is admits for an upload or a response that is not registered here. p keeps the settings that have admitted it.
func (ss *streams) admitsTransfer(p *edge.Pass) bool {
	ss.halting.RLock()
	defer ss.halting.RUnlock()
	return ss.halted || ss.edge.StillAdmits(p, ss.clock(), ss.state.Epoch(), func(*route.CompiledRoute, []byte) (same, final bool) {
		return true, true
	})
}

// endStopped ends the subscriptions that stops selects. It does not wait for them.
func (ss *streams) endStopped() {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.all {
		if ss.stops(s) {
			go s.end(errSubscriptionEnded)
		}
	}
}

// halt ends the checks for good, and waits for their goroutine.
func (ss *streams) halt() {
	ss.halting.Lock()
	ss.mu.Lock()
	ss.halted = true
	ss.mu.Unlock()
	ss.halting.Unlock()
	ss.checker.Wait()
}
