package admin

import (
	"fmt"

	"sluice/authapi/edge"
	"sluice/node/logging"
)

// maxPreflightRoutes bounds the routes that one member reports, because a stranger can send a preflight to each.
const maxPreflightRoutes = 32

func preflightFindings(routes []string) (clipped []string) {
	for _, name := range routes[:min(len(routes), maxPreflightRoutes)] {
		clipped = append(clipped, logging.Clip(name, maxUpstreamText))
	}
	return clipped
}

// refusedPreflights returns one warning for all nodes and routes that have refused a CORS preflight.
func (v survey) refusedPreflights() []string {
	var nodes, routes []string
	for _, n := range v.Nodes {
		if refusing := v.seen[n.ID].found.RefusedPreflights; len(refusing) > 0 {
			nodes, routes = append(nodes, nameOf(&n)), append(routes, refusing...)
		}
	}
	if nodes == nil {
		return nil
	}
	return []string{fmt.Sprintf("%s refused a web page's CORS preflight in the last ten minutes (route %s). The log names its origin. %s",
		distinctNames(nodes), distinctNames(routes), edge.PreflightCures)}
}
