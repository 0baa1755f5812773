package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/gateway"
	"sluice/node/base/logging"
)

// This file tells a seller that many of a route's requests pay the default cost, that its streams state no cost, or that its tags
// miss their price.

const (
	// A route gets a warning from this count and this share on, like the alert SluiceCostsUnstated.
	manyDefaults, manyDefaultsPercent = 5, 5
	// maxDefaultCostRoutes keeps a reply below maxFindingsReply.
	maxDefaultCostRoutes = 64
)

// routeDefaults is a gateway.DefaultCostCount on the wire.
type routeDefaults struct {
	Route     string `cbor:"1,keyasint"`
	Requests  uint64 `cbor:"2,keyasint"`
	Defaults  uint64 `cbor:"3,keyasint,omitempty"`
	Cause     string `cbor:"4,keyasint,omitempty"`
	RequestID string `cbor:"5,keyasint,omitempty"`

	Streams         uint64 `cbor:"6,keyasint,omitempty"`
	UnstatedStreams uint64 `cbor:"7,keyasint,omitempty"`
	StreamCure      string `cbor:"8,keyasint,omitempty"`
	StreamRequestID string `cbor:"9,keyasint,omitempty"`

	MissedTags uint64 `cbor:"10,keyasint,omitempty"`
	TagCure    string `cbor:"11,keyasint,omitempty"`
}

func byDefaults(a, b routeDefaults) int { return cmp.Compare(a.Defaults, b.Defaults) }

func byUnstatedStreams(a, b routeDefaults) int {
	return cmp.Compare(a.UnstatedStreams, b.UnstatedStreams)
}

func byMissedTags(a, b routeDefaults) int { return cmp.Compare(a.MissedTags, b.MissedTags) }

// many reports whether a part of a route's requests deserves a warning.
func many(part, all uint64) bool { return part >= manyDefaults && 100*part >= manyDefaultsPercent*all }

// defaultCostFindings returns the routes with the most responses without a cost.
func defaultCostFindings(counts []gateway.DefaultCostCount) (routes []routeDefaults) {
	for _, n := range counts {
		n.Route = logging.Clip(n.Route, maxUpstreamText)
		routes = append(routes, routeDefaults(n))
	}
	slices.SortFunc(routes, func(a, b routeDefaults) int {
		return cmp.Compare(max(a.Defaults, a.UnstatedStreams, a.MissedTags), max(b.Defaults, b.UnstatedStreams, b.MissedTags))
	})
	return routes[max(len(routes)-maxDefaultCostRoutes, 0):]
}

// defaultCosts returns the warnings about such routes. It adds up the nodes, and takes the cause from the one with the most.
func (v survey) defaultCosts() (warnings []string) {
	byRoute := map[string][]routeDefaults{}
	for _, n := range v.Nodes {
		for _, r := range v.seen[n.ID].found.DefaultCosts {
			byRoute[r.Route] = append(byRoute[r.Route], r)
		}
	}
	for _, route := range slices.Sorted(maps.Keys(byRoute)) {
		var requests, defaults, streams, unstated, missed uint64
		for _, r := range byRoute[route] {
			requests += r.Requests
			defaults += r.Defaults
			streams += r.Streams
			unstated += r.UnstatedStreams
			missed += r.MissedTags
		}
		const example = "`sluice why` shows an example, with the request id %s"
		if many(defaults, requests) {
			worst := slices.MaxFunc(byRoute[route], byDefaults)
			warnings = append(warnings, fmt.Sprintf("%d of %d requests at the route %s paid the default cost in the last ten minutes, "+
				"mainly because %s. "+example, defaults, requests, route, worst.Cause, worst.RequestID))
		}
		if many(unstated, streams) {
			worst := slices.MaxFunc(byRoute[route], byUnstatedStreams)
			warnings = append(warnings, fmt.Sprintf("%d of %d finished streams at the route %s stated no cost in the last ten minutes, "+
				"so they did not pay for their tokens as priced. %s. "+example, unstated, streams, route, worst.StreamCure, worst.StreamRequestID))
		}
		if missed > 0 { // unlike an outage, this repeats with each such response
			warnings = append(warnings, fmt.Sprintf("%d of %d requests at the route %s paid the price for other tags in the last ten minutes, "+
				"perhaps by mistake. %s", missed, requests, route, slices.MaxFunc(byRoute[route], byMissedTags).TagCure))
		}
	}
	return warnings
}
