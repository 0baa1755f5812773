package gateway

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
)

// This file counts the requests that pay the default cost, the finished streams that state no cost, and the tags that miss their price,
// for the status.

// defaultCostMinutes is for how many minutes a request counts.
const defaultCostMinutes = 10

const strictJSONCure = `Clients must send strict JSON in UTF-8 with "stream": true, and not as a form`

// defaultCostCauses has each cause and its cure, for operators.
var defaultCostCauses = [price.Causes]string{
	price.Interrupted: "the gateway gave up on the response. Check the upstream, and the route's timeout, idle_timeout and max_answer_bytes",
	price.Dropped:     "the upstream left the response unfinished. Check the upstream, and set cost_per_event",
	price.Unasked:     "the upstream was not asked for the usage. " + strictJSONCure,
	price.Omitted:     "the response stated no cost. Compare token_prices, cost_fields or cost_header with a real response; a chat stream needs include_usage",
}

// defaultCosts counts one route's requests whose cost is read from the response. It is safe for concurrent use.
type defaultCosts struct {
	mu      sync.Mutex
	minutes [defaultCostMinutes]minuteOfCosts
	lastID  [price.Causes]string
	// These describe the last finished stream that stated no cost.
	streamID, streamCure string
	lastMiss             policy.TagMiss
}

type minuteOfCosts struct {
	minute   uint64 // since the Unix epoch
	requests uint64
	defaults [price.Causes]uint64

	streams, unstatedStreams uint64
	missedTags               uint64
}

func minuteOf(t time.Time) uint64 { return uint64(t.Unix() / 60) }

// note counts a request whose charges are final.
func (d *defaultCosts) note(b *billing, miss policy.TagMiss, now time.Time) {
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
	if miss.Units > 0 {
		m.missedTags++
		d.lastMiss = miss
	}
}

// missText explains a TagMiss and its cure. It quotes the tag, which a client may have chosen.
func missText(m policy.TagMiss) string {
	untagged := fmt.Sprintf("A response without a tag paid %d under %s. Sluice reads no tag from the request. ", m.Units, m.Policy)
	longer := fmt.Sprintf("The tag %.80q paid %d under %s, because %.80q matches only a whole tag. ", m.Tag, m.Units, m.Policy, m.Listed)
	switch {
	case strings.Contains(m.Tag, "*"): // in a row, it would match other models too
		return longer + "Check why the upstream sends such a tag"
	case m.Tag != "":
		return longer + fmt.Sprintf("If both have the same price, add %.256q to the tags of that row. Otherwise give it its own row", m.Tag)
	case m.ByModel:
		return untagged + "Check that the upstream names its model in model, response.model, message.model or modelVersion"
	case m.HasSheet:
		return untagged + "The route's tag_field hides the model: remove that setting, unless your rows are for its values"
	}
	return untagged + "Compare the route's tag_field or tag_header with a real response. " +
		`Streams of /v1/responses and /v1/messages need tag_field = "model|response.model|message.model"`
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

	// MissedTags counts the responses that paid the price for other tags, because they had no tag, or one that only begins with a listed tag.
	MissedTags uint64
	TagCure    string // describes the last of those, and what to do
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
		n.MissedTags += m.missedTags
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
	if n.MissedTags > 0 {
		n.TagCure = missText(d.lastMiss)
	}
	return n
}

// DefaultCosts returns the counts of the routes that have any. Several routes can have the same name.
func (g *Gateway) DefaultCosts() (counts []DefaultCostCount) {
	for _, r := range *g.proxies.Load() {
		if n := r.defaults.count(r.Name, g.cfg.Clock()); n.Requests > 0 {
			counts = append(counts, n)
		}
	}
	return counts
}
