package edge

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/histogram"
)

// This part counts a node's requests by route and status, and how long they take.
//
// Start with [Traffic]. Each route gets its counters once, from [Traffic.Route], and each response calls [Traffic.Add].
// That takes no lock and allocates nothing.
//
// The figures become metrics, so their number is bounded: names come from the route tables and never from a client, unknown
// statuses share one counter, and durations are kept by [routeGroup].
//
// All figures count from the node's start.

// RequestCount is how many requests of one route had one status.
type RequestCount struct {
	// Route is the pattern of an API route or the name of a configured route. It is "none" if the request matched no route or
	// could not be read.
	Route  string
	Method string // the route's method or "ANY"; never the client's text
	Status string // the number, or "other" for one that no standard knows
	Count  uint64
}

// RequestDurations is how long requests of a group of routes took, from the end of their header to the beginning of the response.
type RequestDurations struct {
	Group   string
	Reading histogram.Reading
}

// routeGroup is a set of similar routes whose durations are counted together. A histogram for each route would be most of a scrape.
type routeGroup uint8

// The groups.
const (
	groupVerify    routeGroup = 0
	groupCheck     routeGroup = 1
	groupGateway   routeGroup = 2
	groupSignIn    routeGroup = 3
	groupAPI       routeGroup = 4
	groupDocuments routeGroup = 5
	groupHealth    routeGroup = 6
	groupNone      routeGroup = 7
)

var groupNames = [...]string{"verify", "check", "gateway", "sign_in", "api", "documents", "health", "none"}

// knownStatuses are the registered statuses, which get a counter each. All others share one, so the number of series is
// bounded.
var knownStatuses = []int{
	101, 200, 201, 202, 203, 204, 205, 206, 207, 208, 226, 300, 301, 302, 303, 304, 305, 307, 308,
	400, 401, 402, 403, 404, 405, 406, 407, 408, 409, 410, 411, 412, 413, 414, 415, 416, 417, 418, 421, 422, 423, 424, 425, 426, 428, 429, 431, 451,
	500, 501, 502, 503, 504, 505, 506, 507, 508, 510, 511,
}

const maxStatuses = 64

// statusSlots are the counters' places by status; 0 is for all others.
var statusSlots = func() (slots [600]uint8) {
	for i, status := range knownStatuses {
		slots[status] = uint8(i + 1)
	}
	return slots
}()

func statusSlot(status int) uint8 {
	if status < 0 || status >= len(statusSlots) {
		return 0
	}
	return statusSlots[status]
}

type routeName struct{ route, method string }

// routeCounts holds the requests of one route, by status.
type routeCounts struct {
	group  routeGroup
	counts [histogram.Stripes][maxStatuses]atomic.Uint64
}

// credentialLooks fills a cache line.
type credentialLooks struct {
	hits, misses atomic.Uint64
	_            [48]byte
}

// Traffic counts requests. Each call writes to one stripe of the counters, and calls come from a pool with a part for each
// processor. So processors rarely write to the same cache line.
type Traffic struct {
	mu     sync.Mutex // guards routes, which requests do not use
	routes map[routeName]*routeCounts

	Unrouted  *routeCounts // requests without a route
	durations [len(groupNames)]*histogram.Histogram
	looks     [histogram.Stripes]credentialLooks
}

// newTraffic returns counters without routes.
func newTraffic() *Traffic {
	r := &Traffic{routes: map[routeName]*routeCounts{}}
	for i := range r.durations {
		r.durations[i] = histogram.New(histogram.Bounds)
	}
	r.Unrouted = r.Route("none", "ANY", groupNone)
	return r
}

// Route returns the counters of the route with this name, and creates them if needed.
func (r *Traffic) Route(route, method string, g routeGroup) *routeCounts {
	name := routeName{route, method}
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.routes[name]
	if s == nil {
		s = &routeCounts{group: g}
		r.routes[name] = s
	}
	return s
}

// Requests returns the counts by route and status, sorted and without zero counts. Safe for concurrent use.
func (r *Traffic) Requests() []RequestCount {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []RequestCount
	for name, stats := range r.routes {
		for slot := range maxStatuses {
			var n uint64
			for i := range stats.counts {
				n += stats.counts[i][slot].Load()
			}
			if n == 0 {
				continue
			}
			status := "other"
			if slot > 0 {
				status = strconv.Itoa(knownStatuses[slot-1])
			}
			out = append(out, RequestCount{name.route, name.method, status, n})
		}
	}
	slices.SortFunc(out, func(a, b RequestCount) int {
		return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.Method, b.Method), cmp.Compare(a.Status, b.Status))
	})
	return out
}

// RequestDurations returns the durations of all groups of routes.
func (r *Traffic) RequestDurations() []RequestDurations {
	var out []RequestDurations
	for i, h := range r.durations {
		out = append(out, RequestDurations{groupNames[i], h.Read()})
	}
	return out
}

// KeepGateways drops the counters of the gateway routes that are not named.
func (r *Traffic) KeepGateways(names map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.routes, func(name routeName, s *routeCounts) bool { return s.group == groupGateway && !names[name.route] })
}

// Add counts a response. Any number will do as the stripe.
func (r *Traffic) Add(route *routeCounts, stripe uint8, status int, took time.Duration) {
	stripe %= histogram.Stripes
	route.counts[stripe][statusSlot(status)].Add(1)
	r.durations[route.group].Observe(stripe, took)
}

// Hit counts a credential that was in the cache.
func (r *Traffic) Hit(stripe uint8) { r.looks[stripe%histogram.Stripes].hits.Add(1) }

// Miss counts a credential that was not in the cache.
func (r *Traffic) Miss(stripe uint8) { r.looks[stripe%histogram.Stripes].misses.Add(1) }

// Looks returns how often Hit and Miss were called.
func (r *Traffic) Looks() (hits, misses uint64) {
	for i := range r.looks {
		hits += r.looks[i].hits.Load()
		misses += r.looks[i].misses.Load()
	}
	return hits, misses
}

// groupOf is the group of one of Sluice's own routes.
func groupOf(r *Endpoint) routeGroup {
	switch {
	case r.verify != 0:
		return groupVerify
	case r.Layer == LayerNone:
		return groupHealth
	case r.Layer == LayerDocuments:
		return groupDocuments
	case r.Lean:
		return groupCheck
	}
	for _, word := range []string{"/register", "/login", "/refresh", "/exchange", "/password", "/callback"} {
		if strings.HasSuffix(r.Pattern, word) {
			return groupSignIn
		}
	}
	return groupAPI
}

// CacheCount holds the figures of a cache, counted from the server's start.
type CacheCount struct {
	Hits, Misses  uint64
	Entries, Room int // current size, and an estimate of the capacity
	Bytes         int64
}

// CredentialCache returns the figures of the credential cache. Invalid credentials count as misses.
func (e *Edge) CredentialCache() CacheCount {
	var n CacheCount
	size := e.cfg.Credentials.CacheSize()
	n.Entries, n.Room, n.Bytes = size.Entries, size.Room, size.Bytes
	n.Hits, n.Misses = e.requests.Looks()
	return n
}

// count counts a call that has its response. A check that came over another protocol is counted there.
func (e *Edge) count(c *Call, now time.Time) {
	stats := e.requests.Unrouted
	if c.to.route != nil {
		stats = c.to.route.stats
	}
	if stats != nil {
		e.requests.Add(stats, c.buf.stripe, c.HTTP.Response.StatusCode(), now.Sub(c.Now)+c.delay)
	}
}

// Traffic returns the counters of requests.
func (e *Edge) Traffic() *Traffic { return e.requests }
