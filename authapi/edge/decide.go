package edge

import (
	"sluice/authapi/credential"
	"sluice/authapi/policy"
)

// This file asks the limits. layers.go says which of them a request spends from.

// statedCost is what a service or a check's query says about the cost of a request. The zero value says nothing.
type statedCost struct {
	tag         string       // of the request in usage
	units       int64        // the cost, or 0
	hold        *policy.Hold // nil unless the service asks for one
	trust       policy.Trust // says which limits take units and hold
	claimedAddr bool         // see policy.Request.Claimed
	noWait      bool         // see policy.Request.NoWait
	// undelivered is that of the service's call.
	undelivered *policy.Undelivered
}

// addTo puts the stated cost into r.
func (s *statedCost) addTo(r *policy.Request) {
	r.Tag, r.Stated, r.Hold, r.Trust, r.Claimed, r.NoWait = s.tag, s.units, s.hold, s.trust, s.claimedAddr, s.noWait
}

// decide begins the request's decision about limits, and drops an earlier one.
func (c *Call) decide() *policy.Decision {
	need := &c.to.need
	need.Chosen.Own = (*details)(c)
	need.Chosen.Assumed = need.Chosen.Assumed || c.edge.auth.sampler != nil
	r := policy.Request{
		Route: c.to.target, Sent: need.Route, Methods: need.Methods, Chosen: &need.Chosen, NoBasicLimit: need.NoBasicLimit,
		From: c.Client.Addr, Now: c.Now.UnixMilli(),
		Proxied: c.to.kind == KindGateway, Serves: c.to.forApplication(), Denied: c.checkResults.denial != nil,
	}
	c.statedCost.addTo(&r)
	r.Undelivered = c.statedCost.undelivered
	if c.to.kind == KindCheck {
		r.Undelivered = c.Undelivered()
	}
	if c.wait != nil {
		r.MaxWait = max(c.wait.Left(), 1) // 0 would mean the whole wait
	}
	if need.Rule != nil && r.Route != nil {
		r.Readings = need.Rule.Readings
	}
	if !r.Serves {
		r.Methods.Sent = c.HTTP.Method()
	}
	if r.Proxied {
		r.BodyBytes = longestBody(&c.HTTP.Request.Header, need.Route)
	}
	if p := c.Principal; p.Method == credential.MethodAPIKey && p.TokenID == "" { // a client can renew a token
		r.Expires = p.ExpiresAt
	}
	c.decision.Begin(c.edge.cfg.Limits, c.Settings, &r)
	return c.decision
}

// take spends what the decision has gathered.
func (c *Call) take() error {
	if r := c.body.reading; r != nil && r.tookLong {
		r.tookLong = false
		c.readClockAgain()
		return policy.ErrMoved
	}
	return c.decision.Take(c.edge, c.edge.cfg.Shadows)
}

// takeDocument spends from the address's limit for documents or for the console's files, and from no other policy.
func (c *Call) takeDocument() error {
	if servesConsole(c.to.route) {
		c.decide().GatherConsoleFile()
	} else {
		c.decide().GatherDocument()
	}
	return c.take()
}

// peekAddress puts the address's policies into the limit headers without spending. It reports whether one of them is used up.
func (c *Call) peekAddress() (refused bool) {
	c.gatherAddress(false, 1)
	return c.decision.Peek()
}
