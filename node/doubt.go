package node

import (
	"fmt"
	"time"

	"sluice/authapi/replica"
	"sluice/limiter"
)

// doubtCheck names the health check. The status shows it as a warning, because the operator has chosen to serve in doubt.
const doubtCheck = "doubt"

// doubt returns since when the node serves in doubt, and the units of rates and quotas that it has admitted so since its start. A node
// is in doubt while it serves without a leader, and while it spends shares that are lost or out of reach.
func (n *Node) doubt() limiter.Doubt {
	l := n.limits.Limiter()
	if l == nil {
		return limiter.Doubt{}
	}
	d := l.Doubt()
	d.Units += l.QuotaLog().AdmittedInDoubt()
	since := n.replica.LeaderlessSince()
	if since != 0 && n.cfg.ServesWithoutLeader() && !n.catchingUp() && (d.SinceMillis == 0 || since < d.SinceMillis) {
		d.SinceMillis = since
	}
	return d
}

func checkDoubt(d limiter.Doubt) replica.HealthCheck {
	c := replica.HealthCheck{Name: doubtCheck}
	if d.SinceMillis != 0 {
		c.Degraded = fmt.Sprintf("serves in doubt since %s: it admits requests without a leader or a node's counts, so limits may be exceeded, "+
			"by up to %d units since its start",
			time.UnixMilli(d.SinceMillis).UTC().Format(time.RFC3339), d.Units)
	}
	return c
}
