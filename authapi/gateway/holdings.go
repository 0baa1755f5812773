package gateway

import (
	"net/http"
	"slices"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

// This file shares max_requests and max_websockets among callers. Nothing is reserved, so one caller may use a whole bound while no
// other needs it. Once the bound is full, slow uploads make room, and then the streams of whoever has filled it.

// fairShares is how many holders fit into a bound without losing a stream.
const fairShares = 10

// holdings lists the streams that count against one bound, by holder and with the oldest first. streams.mu guards it.
type holdings struct{ by map[holder][]*stream }

func (h *holdings) add(s *stream) {
	if h.by == nil {
		h.by = map[holder][]*stream{}
	}
	h.by[s.holder] = append(h.by[s.holder], s)
}

func (h *holdings) remove(s *stream) {
	rest := slices.DeleteFunc(h.by[s.holder], func(other *stream) bool { return other == s })
	if len(rest) == 0 {
		delete(h.by, s.holder)
		return
	}
	h.by[s.holder] = rest
}

// victim returns the stream that must end if a request of who finds this bound full, or nil. share is the request's holder.
func (h *holdings) victim(who caller, share holder, bound int) (victim *stream) {
	most, own := bound/fairShares, len(h.by[share])
	for other, list := range h.by {
		// If the request's holder could take from a smaller one, it would end up with even more.
		smaller := other != share && len(list) <= own
		if smaller || len(list) <= most {
			continue
		}
		if s := oldestOfLargest(list, who); s != nil {
			victim, most = s, len(list)
		}
	}
	return victim
}

// oldestOfLargest chooses among one holder's streams, so that a customer's modest keys do not suffer for its greedy one. It returns
// the oldest stream that may end of the caller with the most streams, or nil if that caller has no more than who.
func oldestOfLargest(list []*stream, who caller) (oldest *stream) {
	counts := map[caller]int{}
	for _, s := range list {
		counts[s.caller]++
	}
	most := counts[who]
	for _, s := range list {
		if s.admitted != nil && counts[s.caller] > most {
			oldest, most = s, counts[s.caller]
		}
	}
	return oldest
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

// noteFull tells the operators which bound has refused a request.
func (r *proxy) noteFull(c *edge.Call, setting string, bound int) {
	c.Blame(r.Setting(setting, bound))
	if r.refusing.Note(c.Now) {
		r.gateway.log.Warn("requests are refused, because a bound of the route is full", "route", r.Name, setting, bound, c.LogIDs())
	}
}

// noteEviction tells the operators whose streams make room.
func (r *proxy) noteEviction(s *stream) {
	if r.evicting.Note(r.gateway.clock()) {
		r.gateway.log.Warn("streams are ended for other callers, because one caller holds over a tenth of max_requests or max_websockets",
			"route", r.Name, "caller", s.caller.id, "owner", s.holder.owner)
	}
}
