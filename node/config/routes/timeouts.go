package routes

import (
	"fmt"
	"time"

	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
)

// ShippedTimeout is the longest timeout of a route that the balancer files, the systemd unit and the chart in deploy/ allow for.
const ShippedTimeout = 10 * time.Minute

// TimeoutFindings names the timeouts that would cut an answer before its route does. drain is http.drain_timeout, or nil if the drain
// follows the routes. A route with the default timeout gets no note, because nothing suggests that its answers are slow.
func TimeoutFindings(list []Entry, drain *tomlfile.Duration) (found []finding.Finding) {
	for i, r := range list {
		if !r.gateway() {
			continue
		}
		longest := max(r.Timeout, r.IdleTimeout)
		if drain != nil && *drain < longest && longest != defaultTimeout {
			found = append(found, finding.New(Key(i),
				fmt.Sprintf("%s waits %s for a response, but http.drain_timeout is %s, so a restart cuts off slower responses", Key(i), longest, *drain),
				"remove http.drain_timeout, and a stop waits as long as the route allows"))
		}
		if longest.D() > ShippedTimeout {
			found = append(found, finding.New(Key(i),
				fmt.Sprintf("%s waits %s for a response, but the shipped files allow for %s", Key(i), longest, tomlfile.Duration(ShippedTimeout)),
				"raise HAProxy's timeout server or nginx's proxy_read_timeout, and TimeoutStopSec or the container's grace period"))
		}
	}
	return found
}
