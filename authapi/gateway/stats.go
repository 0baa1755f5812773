package gateway

import (
	"slices"

	"sluice/authapi/base/histogram"
	"sluice/authapi/base/queue"
)

// UpstreamCount holds the counters of one upstream of a route.
type UpstreamCount struct {
	Route, URL string
	Up         bool  // not ejected
	InFlight   int64 // requests now, WebSockets among them
	// Attempts by outcome. Answered: a response with any status. Failed: no connection or no valid HTTP response. TimedOut: no
	// response in time. Abandoned: the client left, its body broke off, or this node ended the request for another reason.
	Answered, Failed, TimedOut, Abandoned uint64
	Broken                                uint64 // responses that were cut off, stalled or were too long
	Ejections                             uint64
	// Failure describes the last attempt if the upstream keeps failing, and is otherwise "". Silent means that the upstream does
	// not even respond with an error.
	Failure string
	Silent  bool
}

// RouteCount holds the counters of one route.
type RouteCount struct {
	Route      string
	Retries    uint64 // attempts beyond the first of a request
	WebSockets int64  // open now
}

// Upstreams returns the counters by route and upstream. Routes with the same name are added up.
func (g *Gateway) Upstreams() []UpstreamCount {
	type name struct{ route, url string }
	at := map[name]int{}
	var out []UpstreamCount
	for _, r := range *g.proxies.Load() {
		p := r.pool
		for _, u := range p.all {
			i, ok := at[name{r.Name, u.URL}]
			if !ok {
				i = len(out)
				at[name{r.Name, u.URL}] = i
				out = append(out, UpstreamCount{Route: r.Name, URL: u.URL, Up: true})
			}
			n := &out[i]
			p.mu.Lock()
			n.InFlight += int64(u.health.inFlight)
			n.Up = n.Up && p.upLocked(u)
			p.mu.Unlock()
			n.Answered += u.counts[outcomeResponded].Load()
			n.Failed += u.counts[outcomeFailed].Load()
			n.TimedOut += u.counts[outcomeTimeout].Load()
			n.Abandoned += u.counts[outcomeAbandoned].Load()
			n.Broken += u.counts[outcomeBroken].Load()
			n.Ejections += u.ejected.Load()
			u.streak.report(n, g.cfg.Clock())
		}
	}
	return out
}

// GatewayRoutes returns the counters by route. Routes with the same name are added up.
func (g *Gateway) GatewayRoutes() []RouteCount {
	at := map[string]int{}
	var out []RouteCount
	for _, r := range *g.proxies.Load() {
		i, ok := at[r.Name]
		if !ok {
			i = len(out)
			at[r.Name] = i
			out = append(out, RouteCount{Route: r.Name})
		}
		out[i].Retries += r.pool.retried.Load()
		out[i].WebSockets += r.webSockets.Load()
	}
	return out
}

// UpstreamDurations is a histogram of the time until an upstream's responses began.
type UpstreamDurations struct {
	Route, URL string
	Reading    histogram.Reading
}

// UpstreamDurations returns a histogram for each entry of Upstreams.
func (g *Gateway) UpstreamDurations() []UpstreamDurations {
	var out []UpstreamDurations
	for _, r := range *g.proxies.Load() {
		for _, u := range r.pool.all {
			reading := u.took.Read()
			i := slices.IndexFunc(out, func(d UpstreamDurations) bool { return d.Route == r.Name && d.URL == u.URL })
			if i < 0 {
				out = append(out, UpstreamDurations{r.Name, u.URL, reading})
				continue
			}
			for j, n := range reading.Counts {
				out[i].Reading.Counts[j] += n
			}
			out[i].Reading.Sum += reading.Sum
		}
	}
	return out
}

// Queues returns how many requests are at upstreams and how many WebSockets are open, over all routes.
func (g *Gateway) Queues() (requests, webSockets queue.Count) {
	requests = queue.Count{Name: "upstream_requests", Rejected: g.upstreamsBusy.Load()}
	webSockets = queue.Count{Name: "websockets", Rejected: g.webSocketsBusy.Load()}
	for _, r := range *g.proxies.Load() {
		p := r.pool
		p.mu.Lock()
		for _, u := range p.all {
			requests.Length += int64(u.health.inFlight)
		}
		p.mu.Unlock()
		requests.Max += int64(len(p.all)) * int64(p.maxRequests)
		webSockets.Length += r.webSockets.Load()
		webSockets.Max += int64(r.Settings.MaxWebSockets)
	}
	return requests, webSockets
}
