package gateway

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"sluice/authapi/edge"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
)

// This file shares max_requests and max_websockets among callers. Nothing is reserved, so one caller may use a whole bound while no
// other needs it. Once the bound is full, slow uploads make room, and then the long responses of whoever has filled it.

const (
	// fairShares is how many holders fit into a bound without losing a response.
	fairShares = 10
	// manyDownloads is the number of responses from which a holder can lose a download. A tenth of a small bound is normal use.
	manyDownloads = 10
)

// holdingKind says whether an exchange can make room for another.
type holdingKind uint8

const (
	heldRequest  holdingKind = iota // it awaits its header, and never ends
	heldForCost                     // a response whose cost is read, other than a stream; it never ends
	heldStream                      // unless it must finish, it ends before a download, and the oldest first, because its client has most likely forgotten it
	heldDownload                    // any other response; the youngest ends first, because its client loses the least
)

// holding is an exchange's place in a bound. A quick exchange has none. It is immutable.
type holding struct {
	x       *exchange
	stream  *stream // nil unless the exchange is one
	kind    holdingKind
	caller  caller
	holder  holder
	address netip.Addr
}

func newHolding(c *edge.Call, x *exchange, s *stream, kind holdingKind) *holding {
	return &holding{x: x, stream: s, kind: kind, caller: callerOf(c), holder: holderOf(c), address: c.Client.Addr}
}

// callerName returns the caller as `sluice why` takes it.
func (h *holding) callerName() string {
	if h.caller.id == "" {
		return h.address.String()
	}
	return h.caller.id
}

// holdings lists what counts against one bound.
type holdings struct {
	by     map[holder][]*holding // with the oldest first
	places map[caller]int
}

func (hs *holdings) add(h *holding) {
	if hs.by == nil {
		hs.by, hs.places = map[holder][]*holding{}, map[caller]int{}
	}
	hs.by[h.holder] = append(hs.by[h.holder], h)
	hs.places[h.caller]++
}

func (hs *holdings) remove(h *holding) {
	hs.by[h.holder] = slices.DeleteFunc(hs.by[h.holder], func(other *holding) bool { return other == h })
	if len(hs.by[h.holder]) == 0 {
		delete(hs.by, h.holder)
	}
	hs.places[h.caller]--
	if hs.places[h.caller] == 0 {
		delete(hs.places, h.caller)
	}
}

// victim returns the response that must end if a request of who finds this bound full, or nil. share is the request's holder.
func (hs *holdings) victim(who caller, share holder, bound int) (victim *holding) {
	most, ofShare, ofWho := bound/fairShares, len(hs.by[share]), hs.places[who]
	for other, list := range hs.by {
		responses := countResponses(list)
		// A request takes only from those who have more. That also makes the refusals of whoever has filled the bound cheap.
		if responses <= most || len(list) <= ofWho {
			continue
		}
		var first *holding
		firstPlaces := 0
		for _, h := range list {
			places, lead := hs.places[h.caller], len(list)-ofShare
			if other == share {
				lead = places - ofWho
			}
			if !h.yields(responses, lead) || places < firstPlaces {
				continue
			}
			// The caller with the most places loses, so that a customer's modest keys do not suffer for its greedy one.
			if places > firstPlaces || first.kind == heldDownload {
				first, firstPlaces = h, places
			}
		}
		if first != nil {
			victim, most = first, responses
		}
	}
	return victim
}

// yields reports whether h may end for a request. responses is how many its holder has. lead is how many more places its holder has
// than the request's; within one holder, their callers are compared.
func (h *holding) yields(responses, lead int) bool {
	if h.kind == heldDownload {
		// With a lead of one, the two would swap roles, and their retries would end each other's downloads.
		return responses >= manyDownloads && lead > 1
	}
	return h.kind == heldStream && lead > 0 && !h.stream.mustFinish()
}

func countResponses(list []*holding) (n int) {
	for _, h := range list {
		if h.kind != heldRequest {
			n++
		}
	}
	return n
}

// filler says who has filled a bound. The zero value means that nobody stands out.
type filler struct {
	*holding     // of the holder's largest caller
	places   int // of the holder
}

// filler returns the largest holder, if it has several places and over a tenth of the bound.
func (hs *holdings) filler(bound int) filler {
	var largest []*holding
	for _, list := range hs.by {
		if len(list) > max(len(largest), bound/fairShares, 1) {
			largest = list
		}
	}
	f, most := filler{places: len(largest)}, 0
	for _, h := range largest {
		if places := hs.places[h.caller]; places > most {
			f.holding, most = h, places
		}
		if 2*most >= len(largest) {
			break
		}
	}
	return f
}

// hold counts the exchange for the caller of c, until it leaves its upstream. A response replaces its request. s may be nil.
func (x *exchange) hold(c *edge.Call, s *stream, kind holdingKind) {
	p := x.route.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	u := x.place.Load()
	if u == nil {
		return
	}
	if x.held != nil && x.held.kind == kind {
		return
	}
	x.unholdLocked(u)
	x.held = newHolding(c, x, s, kind)
	u.holdings.add(x.held)
}

// holdResponse is hold for a response that goes on after the handler.
func (x *exchange) holdResponse(c *edge.Call) {
	switch {
	case x.events != nil:
		x.hold(c, x.events, heldStream)
	case x.costIsRead:
		x.hold(c, nil, heldForCost)
	default:
		x.hold(c, nil, heldDownload)
	}
}

// unholdLocked undoes hold. The caller holds upstreams.mu.
func (x *exchange) unholdLocked(u *upstream) {
	if x.held != nil {
		u.holdings.remove(x.held)
		x.held = nil
	}
}

// takeVictim returns a response at one of the full upstreams that must make room for c, or nil. No other request gets the same one.
func (p *upstreams) takeVictim(c *edge.Call, full uint64) *holding {
	who, share := callerOf(c), holderOf(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, u := range p.all {
		if full&(1<<i) == 0 {
			continue
		}
		if victim := u.holdings.victim(who, share, p.maxRequests); victim != nil {
			victim.x.unholdLocked(u)
			return victim
		}
	}
	return nil
}

// filler returns who has the most places at one of the full upstreams.
func (p *upstreams) filler(full uint64) (largest filler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, u := range p.all {
		if full&(1<<i) == 0 {
			continue
		}
		if f := u.holdings.filler(p.maxRequests); f.places > largest.places {
			largest = f
		}
	}
	return largest
}

// evictResponse ends a response of another caller at one of the full upstreams, if one holds too much. It reports whether it has done so.
func (r *proxy) evictResponse(c *edge.Call, full uint64) bool {
	victim := r.pool.takeVictim(c, full)
	if victim == nil {
		return false
	}
	if victim.stream != nil {
		r.gateway.streams.remove(victim.stream)
	}
	victim.x.leaveUpstream()
	victim.evict("max_requests", r.pool.maxRequests)
	return true
}

// evict ends the response for the route's bound with this key. It does not wait, so that its client cannot delay the other caller.
func (h *holding) evict(key string, bound int) {
	r := h.x.route
	go func() {
		r.gateway.cfg.Warnings.Report(warning.StreamsEvicted, r.Name, func() []any {
			return []any{"route", r.Name, "caller", h.callerName(), "owner", h.holder.owner}
		})
		if h.stream != nil {
			h.stream.end(r.errEvicted(key, bound))
			return
		}
		h.x.cancel(r.errEvicted(key, bound))
	}()
}

// evictSlowUpload ends a slow upload at one of the full upstreams, whoever holds it. It reports whether it has found one.
func (r *proxy) evictSlowUpload(full uint64) bool {
	p := r.pool
	for key := range p.slowUploads.Range {
		x := key.(*exchange)
		at := slices.Index(p.all, x.place.Load())
		if at < 0 || full&(1<<at) == 0 {
			continue
		}
		p.slowUploads.Delete(x) // if the upload has caught up, a later check may add it again
		if x.body.slow() && x.cutUpload(r.errSlowUploadEvicted()) {
			x.leaveUpstream()
			return true
		}
	}
	return false
}

// The refusals of a request that finds a bound full.
var (
	errTooManyRequests   = errFull("the route has as many requests at its upstream as its max_requests allows; nothing was changed")
	errTooManyWebSockets = errFull("the route has as many WebSockets as its max_websockets allows")
)

func errFull(detail string) *web.Problem {
	p := web.NewProblem(http.StatusServiceUnavailable, "overloaded", detail)
	p.RetryAfter = web.RetryUnavailable
	return p
}

// noteFull tells the operators which bound has refused a request, and who has filled it.
func (r *proxy) noteFull(c *edge.Call, key string, bound int, by filler) {
	setting, fields := r.Setting(key, bound), []any{"route", r.Name, key, bound}
	if by.places > 0 {
		who := fmt.Sprintf("caller %q", by.callerName())
		if by.holder.owner != "" {
			who = fmt.Sprintf("owner %q, mostly with key %q,", by.holder.owner, by.callerName())
		}
		setting += web.Setting(fmt.Sprintf(" (%s holds %d)", who, by.places))
		fields = append(fields, "caller", by.callerName(), "owner", by.holder.owner, "holds", by.places)
	}
	c.Blame(setting)
	r.gateway.cfg.Warnings.Report(warning.RouteFull, r.Name, func() []any { return append(fields, c.LogIDs()) })
}
