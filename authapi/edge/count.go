package edge

import (
	"cmp"
	"errors"
	"net/http"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/usage/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// count adds a call that is answered with this status to the usage of its key or user.
func (c *Call) count(status int) {
	p, now := c.Principal, c.Now
	who := whoIs(p)
	if k := c.failedKey; k != nil {
		who = meter.Who{Organization: k.Organization, Owner: k.Owner, Subject: k.ID}
	}
	if who.Organization == "" || c.fromConsole && c.byCookie { // an open console would be among the busiest
		return
	}
	outcome := state.UsageAdmitted
	switch {
	case c.proxied: // the status is the upstream's, which may have taken long
		now = c.edge.clock()
	case status == http.StatusTooManyRequests, status == http.StatusPaymentRequired, c.unfunded:
		outcome = state.UsageRefused
	case status >= http.StatusBadRequest:
		outcome = state.UsageFailed
	}
	var use meter.Use
	if c.usedKey && who.Subject == p.KeyID {
		use = meter.Use{At: c.Now, From: c.Client.Addr}
	}
	r := meter.Request{Who: who, Outcome: outcome, Use: use, Tag: c.tag, Units: c.decision.Units(), Charges: c.charged()}
	if c.target != nil {
		r.Route = c.target.Name
	}
	if c.pending != nil {
		c.pending.Begin(r)
		return
	}
	c.edge.cfg.Meter.Record(&r, now)
}

// whoIs returns whose usage the requests of p are. The user of another issuer counts under that issuer in place of an organization,
// so only operators see the row.
func whoIs(p *credential.Principal) meter.Who {
	if t := p.Foreign; t != nil {
		return meter.Who{Organization: t.Issuer, Owner: t.Organization, Subject: t.Subject}
	}
	return meter.Who{Organization: p.OrganizationID, Owner: p.Owner, Subject: cmp.Or(p.KeyID, p.UserID)}
}

// charged returns what the configured policies and the quotas have charged. The result is valid until the call ends.
func (c *Call) charged() []meter.Charge {
	c.charges = c.charges[:0]
	for i := range c.decision.Len() {
		name, units := c.decision.Spent(i)
		if _, charge, _ := c.decision.At(i); units > 0 && (!charge.Quota.IsZero() || c.Settings.Configured(name) != nil) {
			c.charges = append(c.charges, meter.Charge{Policy: name, Units: units})
		}
	}
	return c.charges
}

// DeferCount keeps the call out of the usage until the result is done, so that its answer can still state a cost or a tag. The
// result may outlive the call.
func (c *Call) DeferCount() *meter.Pending {
	if c.pending == nil {
		c.pending = c.edge.cfg.Meter.Defer(c.edge.clock)
	}
	return c.pending
}

// countCheck is count for a check that has no answer of its own, and has ended with err.
func (c *Call) countCheck(err error) {
	switch {
	case err == nil:
		c.count(http.StatusOK)
	case errors.Is(err, policy.ErrMoved), errors.Is(err, policy.ErrWouldWait): // the check is repeated
	case errors.Is(err, policy.ErrRefused):
		c.count(http.StatusTooManyRequests)
	default:
		p, _ := web.ProblemOf(err)
		c.noteFailedKey(p)
		c.count(p.Status)
	}
}

// noteFailedKey makes the call count for the key that p turns away, if p names one.
func (c *Call) noteFailedKey(p *web.Problem) {
	if k := p.Concern(); k != nil && k.Kind == cluster.KindKey {
		c.failedKey = k
	}
}
