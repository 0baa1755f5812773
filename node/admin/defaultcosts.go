package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"sluice/authapi/gateway"
	"sluice/node/logging"
)

// This file tells a seller that many of a route's requests pay the default cost.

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
}

func byDefaults(a, b routeDefaults) int { return cmp.Compare(a.Defaults, b.Defaults) }

// defaultCostFindings returns the routes with the most default costs.
func defaultCostFindings(counts []gateway.DefaultCostCount) (routes []routeDefaults) {
	for _, n := range counts {
		n.Route = logging.Clip(n.Route, maxUpstreamText)
		routes = append(routes, routeDefaults(n))
	}
	slices.SortFunc(routes, byDefaults)
	return routes[max(len(routes)-maxDefaultCostRoutes, 0):]
}

// defaultCosts returns a warning for each such route. It adds up the nodes, and takes the cause from the one with the most.
func (v survey) defaultCosts() (warnings []string) {
	byRoute := map[string][]routeDefaults{}
	for _, n := range v.Nodes {
		for _, r := range v.seen[n.ID].found.DefaultCosts {
			byRoute[r.Route] = append(byRoute[r.Route], r)
		}
	}
	for _, route := range slices.Sorted(maps.Keys(byRoute)) {
		var requests, defaults uint64
		for _, r := range byRoute[route] {
			requests += r.Requests
			defaults += r.Defaults
		}
		if defaults < manyDefaults || 100*defaults < manyDefaultsPercent*requests {
			continue
		}
		worst := slices.MaxFunc(byRoute[route], byDefaults)
		warnings = append(warnings, fmt.Sprintf("%d of %d requests at the route %s paid the default cost in the last ten minutes, mainly because %s. "+
			"`sluice why` shows an example, with the request id %s", defaults, requests, route, worst.Cause, worst.RequestID))
	}
	return warnings
}
