package gateway

import (
	"cmp"
	"crypto/x509"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/histogram"
	"sluice/authapi/edge"
	"sluice/authapi/policy/route"
)

// longestEjection is how often a repeated ejection doubles.
const longestEjection = 3

// outcome is what became of one attempt at an upstream.
type outcome int

const (
	// outcomeResponded: there was a response, whatever its status.
	outcomeResponded outcome = 0
	// outcomeFailed: it could not be reached, broke off or did not speak HTTP.
	outcomeFailed outcome = 1
	// outcomeTimeout: it did not respond in time.
	outcomeTimeout outcome = 2
	// outcomeAbandoned: the client went away or broke off, or this node has ended the request for a reason other than the upstream.
	outcomeAbandoned outcome = 3
	// outcomeBroken: it had responded, and the body broke off, stood still or was too long.
	outcomeBroken outcome = 4

	outcomes = 5
)

// upstreams holds the upstreams of one route, which get its requests in turn, or by their caller if the route is sticky.
//
// After maxFails failures in a row, an upstream is ejected for eject. Then a single request tries it. Each failed trial doubles
// the time, up to eight times eject. If a request has no other choice, it goes to the ejected upstream that has gone longest
// without a try. The end of the ejections cannot choose: an upstream that has recovered may have the later one.
//
// If all those failures were timeouts of one caller, they may say more about its requests than about the upstream. Then only that
// caller skips the upstream, until another caller's request fails there too, or gets a response.
type upstreams struct {
	all         []*upstream
	maxFails    int
	eject       time.Duration
	retries     int
	maxRequests int
	connect     time.Duration
	timeout     time.Duration
	authorities *x509.CertPool // nil: the system's

	retried     atomic.Uint64
	slowUploads sync.Map // the set of *exchange whose upload was slow when it was last checked

	mu    sync.Mutex // guards what follows, and health and holdings in all
	next  int
	tries uint64 // counts failures and tries at ejected upstreams, to order them
}

// upstream is one server of a route, with its counters and health.
type upstream struct {
	route.Upstream
	conns *connPool

	counts  [outcomes]atomic.Uint64
	ejected atomic.Uint64 // ejections so far
	took    *histogram.Histogram

	health   health
	streak   streak
	edits    refusedEdits
	holdings holdings
}

// health is what an upstream's requests say about it.
type health struct {
	inFlight  int
	fails     int       // in a row
	ejections int       // in a row, without a response since
	until     time.Time // end of the ejection; only a response clears it; zero while in use
	trying    bool      // a trial request is in flight
	lastTry   uint64    // upstreams.tries at its last failure, or at its last request while it was ejected
	slow      *caller   // nil unless all failures in the row were timeouts of this caller
}

func (h *health) inUse() bool { return h.until.IsZero() }

// serves reports whether the upstream is in use for the caller of c.
func (h *health) serves(c *edge.Call) bool {
	if h.inUse() {
		return true
	}
	return h.slow != nil && *h.slow != callerOf(c)
}

// newUpstreams prepares the clients of one route.
func newUpstreams(matched *route.CompiledRoute, dial Dial) *upstreams {
	r := &matched.Settings
	p := &upstreams{
		maxFails: r.MaxFails, eject: r.EjectTime, retries: r.Retries, maxRequests: r.MaxRequests,
		connect: r.ConnectTimeout, timeout: r.Timeout, authorities: r.UpstreamCA,
	}
	for _, address := range matched.Upstreams {
		conns := newConnPool(address, r.ConnectTimeout, r.MaxRequests, r.UpstreamCA, dial)
		p.all = append(p.all, &upstream{Upstream: address, conns: conns, took: histogram.New(histogram.Bounds)})
	}
	return p
}

// rank appends the indexes of all upstreams to order, beginning with the one that a sticky route prefers for the caller.
func (p *upstreams) rank(who caller, order []uint8) []uint8 {
	var weights [route.MaxUpstreams]uint64
	for i, u := range p.all {
		weights[i] = who.weight(u.URL)
		order = append(order, uint8(i))
	}
	slices.SortFunc(order, func(a, b uint8) int { return cmp.Compare(weights[b], weights[a]) })
	return order
}

// pick chooses the upstream for the next attempt and counts the request as in flight until leave. tried is a bit set of the
// upstreams at which the request has failed. order is from rank, or nil to take the upstreams in turn. If none is left, u is nil,
// and full is a bit set of the upstreams that were skipped for having too many requests.
func (p *upstreams) pick(c *edge.Call, now time.Time, tried uint64, order []uint8) (u *upstream, index int, full uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	best, fullServes := -1, false
	for k := range p.all {
		i := (p.next + k) % len(p.all)
		if order != nil {
			i = int(order[k])
		}
		h := &p.all[i].health
		switch {
		case tried&(1<<i) != 0:
			continue
		case h.inFlight >= p.maxRequests:
			if order != nil && h.serves(c) { // another upstream does not know the caller's session
				return nil, 0, 1 << i
			}
			full |= 1 << i
			fullServes = fullServes || h.serves(c)
			continue
		case h.serves(c):
		case h.trying || now.Before(h.until):
			if best < 0 || h.lastTry < p.all[best].health.lastTry {
				best = i
			}
			continue
		default:
			h.trying = true
		}
		return p.take(i), i, 0
	}
	if best < 0 || fullServes { // an ejected upstream does not take the overflow of a healthy one
		return nil, 0, full
	}
	p.noteTry(&p.all[best].health)
	return p.take(best), best, 0
}

func (p *upstreams) noteTry(h *health) {
	p.tries++
	h.lastTry = p.tries
}

func (p *upstreams) take(i int) *upstream {
	p.next = (i + 1) % len(p.all)
	p.all[i].health.inFlight++
	return p.all[i]
}

// inUse reports whether an upstream has requests in flight.
func (p *upstreams) inUse() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.all, func(u *upstream) bool { return u.health.inFlight > 0 })
}

// leave ends what pick began.
func (p *upstreams) leave(x *exchange, u *upstream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	x.unholdLocked(u)
	u.health.inFlight--
}

// note counts the outcome of an attempt of c, and updates the upstream's health. stale means that the attempt failed on a reused
// connection, which says nothing about the upstream's health. sent means that the upstream may have received the request.
func (p *upstreams) note(c *edge.Call, u *upstream, o outcome, stale, sent bool, now time.Time) (ejected bool) {
	u.counts[o].Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	h := &u.health
	h.trying = false
	switch {
	case o == outcomeResponded:
		h.fails, h.ejections, h.until = 0, 0, time.Time{}
		return false
	case o == outcomeAbandoned, stale:
		return false
	}
	p.noteTry(h)
	if !h.serves(c) && now.Before(h.until) {
		return false // a request from before its ejection, or without a choice
	}
	who := callerOf(c)
	switch slow := o == outcomeTimeout && sent; {
	case slow && h.fails == 0:
		h.slow = new(who)
	case !slow, h.slow != nil && *h.slow != who:
		h.slow = nil
	}
	h.fails++
	if h.fails < p.maxFails {
		return false
	}
	h.until = now.Add(p.eject << min(h.ejections, longestEjection))
	h.ejections++
	u.ejected.Add(1)
	return true
}

// upLocked reports whether operators see u as up. One caller's timeouts must not make a whole route look down.
func (p *upstreams) upLocked(u *upstream) bool {
	if u.health.inUse() {
		return true
	}
	return u.health.slow != nil && !slices.ContainsFunc(p.all, func(other *upstream) bool { return other.health.inUse() })
}

// same reports whether two pools have the same upstreams and settings.
func (p *upstreams) same(q *upstreams) bool {
	return p.maxFails == q.maxFails && p.eject == q.eject && p.retries == q.retries && p.maxRequests == q.maxRequests &&
		p.connect == q.connect && p.timeout == q.timeout &&
		(p.authorities == nil) == (q.authorities == nil) && (p.authorities == nil || p.authorities.Equal(q.authorities)) &&
		slices.EqualFunc(p.all, q.all, func(u, v *upstream) bool { return u.URL == v.URL })
}

// close closes the idle connections.
func (p *upstreams) close() {
	for _, u := range p.all {
		u.conns.closeIdle()
	}
}
