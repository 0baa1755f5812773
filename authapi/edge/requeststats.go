package edge

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"sluice/authapi/histogram"
	"sluice/authapi/policy"
)

// RequestCount is how many requests of one route had one status.
type RequestCount struct {
	// Route is the pattern of an API route or the name of a configured route. It is "none" if the request matched no route or
	// could not be read.
	Route  string
	Method string // the route's method or "ANY"; never the client's text
	Status string // the number, or "other" for one that no standard knows
	Count  uint64
}

// RequestDurations is how long requests of a group of routes took, from the end of their header to the beginning of the answer.
type RequestDurations struct {
	Group   string
	Reading histogram.Reading
}

// group is a set of similar routes whose durations are counted together. A histogram for each route would be most of a scrape.
type group uint8

const (
	groupVerify    group = 0
	groupCheck     group = 1
	groupGateway   group = 2
	groupSignIn    group = 3
	groupAPI       group = 4
	groupDocuments group = 5
	groupHealth    group = 6
	groupNone      group = 7
)

var groupNames = [...]string{"verify", "check", "gateway", "sign_in", "api", "documents", "health", "none"}

// groupOf is the group of one of Sluice's own routes.
func groupOf(r *Route) group {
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

// routeStats are the requests of one route, by status.
type routeStats struct {
	group  group
	counts [histogram.Stripes][maxStatuses]atomic.Uint64
}

// credentialLooks fills a cache line.
type credentialLooks struct {
	hits, misses atomic.Uint64
	_            [48]byte
}

// requestStats counts requests. Each call writes to one stripe of the counters, and calls come from a pool with a part for each
// processor. So processors rarely write to the same cache line.
type requestStats struct {
	mu     sync.Mutex // guards routes, which requests do not use
	routes map[routeName]*routeStats

	none      *routeStats // requests without a route
	durations [len(groupNames)]*histogram.Histogram
	looks     [histogram.Stripes]credentialLooks
}

func newRequestStats() *requestStats {
	r := &requestStats{routes: map[routeName]*routeStats{}}
	for i := range r.durations {
		r.durations[i] = histogram.New(histogram.Bounds)
	}
	r.none = r.of(routeName{"none", "ANY"}, groupNone)
	return r
}

// of returns the counters of the route with this name, and creates them if needed.
func (r *requestStats) of(name routeName, g group) *routeStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.routes[name]
	if s == nil {
		s = &routeStats{group: g}
		r.routes[name] = s
	}
	return s
}

// table gives each of Sluice's own routes its counters.
func (r *requestStats) table(routes []Route) []Route {
	for i := range routes {
		routes[i].stats = r.of(routeName{routes[i].Pattern, routes[i].Method}, groupOf(&routes[i]))
	}
	return routes
}

// configured gives each gateway route its counters. A route that keeps its name keeps its counters. Those of removed routes are
// dropped.
func (r *requestStats) configured(gateways map[*policy.Matched]gatewayRow) {
	named := map[routeName]bool{}
	for c, g := range gateways {
		name := routeName{c.Name, "ANY"}
		named[name] = true
		g.row.stats = r.of(name, groupGateway)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, s := range r.routes {
		if s.group == groupGateway && !named[name] {
			delete(r.routes, name)
		}
	}
}

// note counts a call that has its answer. A check that came over another protocol is counted there.
func (r *requestStats) note(c *Call) {
	stats := r.none
	if c.route != nil {
		stats = c.route.stats
	}
	if stats == nil {
		return
	}
	stripe := c.stripe % histogram.Stripes
	stats.counts[stripe][statusSlot(c.HTTP.Response.StatusCode())].Add(1)
	r.durations[stats.group].Observe(stripe, c.edge.clock().Sub(c.Now))
}

// Requests returns the counts by route and status, sorted and without zero counts. Safe for concurrent use.
func (e *Edge) Requests() []RequestCount {
	r := e.requests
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
func (e *Edge) RequestDurations() []RequestDurations {
	var out []RequestDurations
	for i, h := range e.requests.durations {
		out = append(out, RequestDurations{groupNames[i], h.Read()})
	}
	return out
}

// CacheCount holds the figures of a cache, counted from the server's start.
type CacheCount struct {
	Hits, Misses  uint64
	Entries, Room int // current size and capacity
}

// CredentialCache returns the figures of the credential cache. Invalid credentials count as misses.
func (e *Edge) CredentialCache() CacheCount {
	var n CacheCount
	n.Entries, n.Room = e.credentials.CacheSize()
	for i := range e.requests.looks {
		n.Hits += e.requests.looks[i].hits.Load()
		n.Misses += e.requests.looks[i].misses.Load()
	}
	return n
}
