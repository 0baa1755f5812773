package edge

import (
	"net/http"
	"net/netip"
	"time"

	"sluice/authapi/web"
)

// blocked reports whether an operator has blocked a client's address. An unknown address is not blocked.
func (e *Edge) blocked(addr netip.Addr, now time.Time) bool {
	return e.cfg.State.Blocked(addr, now.UnixMilli()) && !addr.IsUnspecified()
}

// blocked reports whether the check names a blocked client. c is the described call.
func (q *Check) blocked(c *Call) bool {
	return q.Client.IsValid() && c.edge.blocked(c.Client.Addr, c.Now)
}

func errBlocked() *web.Problem {
	return web.NewProblem(http.StatusForbidden, "address_blocked", "requests from this address are blocked")
}

// refuseAddress refuses a client for its address, before its credential is read. It shows the anonymous limit, and spends nothing.
func (c *Call) refuseAddress(p *web.Problem) error {
	c.decide().GatherUnreadable()
	c.decision.Peek()
	return p
}
