package gateway

import (
	"slices"
	"sync"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
)

// This file counts the requests that pay the default cost, and the finished streams that state no cost, for the status.

// defaultCostMinutes is for how many minutes a request counts.
const defaultCostMinutes = 10

const strictJSONCure = `Clients must send strict JSON in UTF-8 with "stream": true, and not as a form`

// defaultCostCauses has each cause and its cure, for operators.
var defaultCostCauses = [price.Causes]string{
	price.Interrupted: "the gateway gave up on the response. Check the upstream, and the route's timeout, idle_timeout and max_answer_bytes",
	price.Dropped:     "the upstream left the response unfinished. Check the upstream, and set cost_per_event",
	price.Unasked:     "the upstream was not asked for the usage. " + strictJSONCure,
	price.Omitted:     "the response stated no cost. Compare cost_fields or cost_header with a real response; a chat stream needs include_usage",
}

// defaultCosts counts one route's requests whose cost is read from the response. It is safe for concurrent use.
type defaultCosts struct {
	mu      sync.Mutex
	minutes [defaultCostMinutes]minuteOfCosts
	lastID  [price.Causes]string
	// These describe the last finished stream that stated no cost.
	streamID, streamCure string
}

type minuteOfCosts struct {
	minute   uint64 // since the Unix epoch
	requests uint64
	defaults [price.Causes]uint64

	streams, unstatedStreams uint64
}

func minuteOf(t time.Time) uint64 { return uint64(t.Unix() / 60) }

// note counts a request whose charges are final.
func (d *defaultCosts) note(b *billing, now time.Time) {
	cause, paid := b.admission.PaidDefault()
	stream, unstated := policy.FinishedStream(b.admission)
	d.mu.Lock()
	defer d.mu.Unlock()
	minute := minuteOf(now)
	m := &d.minutes[minute%defaultCostMinutes]
	if m.minute != minute {
		*m = minuteOfCosts{minute: minute}
	}
	m.requests++
	if paid {
		m.defaults[cause]++
		d.lastID[cause] = b.requestID
	}
	if stream {
		m.streams++
	}
	if unstated {
		m.unstatedStreams++
		d.streamID, d.streamCure = b.requestID, b.x.unstatedStreamCure()
	}
}

// DefaultCostCount describes a route's requests of the last ten minutes whose cost was to be read from the response.
type DefaultCostCount struct {
	Route    string
	Requests uint64
	Defaults uint64 // those that paid the default cost
	// Cause is the most frequent reason for that and its cure, for people. RequestID is its last request. Both are "" if Defaults is 0.
	Cause, RequestID string

	Streams         uint64 // the requests whose response was a stream that the upstream has finished
	UnstatedStreams uint64 // those that stated no final cost, whatever they paid
	// StreamCure says what to do about the last of those, and StreamRequestID names it. Both are "" if UnstatedStreams is 0.
	StreamCure, StreamRequestID string
}

func (d *defaultCosts) count(route string, now time.Time) DefaultCostCount {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, byCause := DefaultCostCount{Route: route}, make([]uint64, price.Causes)
	for _, m := range d.minutes {
		if minuteOf(now)-m.minute >= defaultCostMinutes { // also after the clock was set back
			continue
		}
		n.Requests += m.requests
		n.Streams += m.streams
		n.UnstatedStreams += m.unstatedStreams
		for cause, defaults := range m.defaults {
			n.Defaults += defaults
			byCause[cause] += defaults
		}
	}
	if n.Defaults > 0 {
		cause := slices.Index(byCause, slices.Max(byCause))
		n.Cause, n.RequestID = defaultCostCauses[cause], d.lastID[cause]
	}
	if n.UnstatedStreams > 0 {
		n.StreamCure, n.StreamRequestID = d.streamCure, d.streamID
	}
	return n
}

// DefaultCosts returns the counts of the routes that have any. Several routes can have the same name.
func (g *Gateway) DefaultCosts() (counts []DefaultCostCount) {
	for _, r := range *g.proxies.Load() {
		if n := r.defaults.count(r.Name, g.clock()); n.Requests > 0 {
			counts = append(counts, n)
		}
	}
	return counts
}
