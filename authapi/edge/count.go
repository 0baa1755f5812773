package edge

import (
	"cmp"
	"errors"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Admission returns the owner of what the request has taken from its limits.
func (c *Call) Admission() *policy.Admission { return c.decision.Admission() }

// EndingOf returns the ending of a request to which Sluice responds with err, if no upstream has handled it.
func (c *Call) EndingOf(err error) policy.Ending {
	p, _ := web.ProblemOf(err)
	return c.endingOf(p)
}

func (c *Call) endingOf(p *web.Problem) policy.Ending {
	signIn := c.to.inLayer(LayerSignIn)
	switch {
	case p.Status == http.StatusServiceUnavailable:
		return policy.Ending{Kind: policy.Undone}
	case signIn && (p.Status == http.StatusUnauthorized || p.Status == http.StatusTooManyRequests):
		return policy.Ending{Kind: policy.WrongPassword}
	default:
		return policy.Ending{Kind: policy.Failed}
	}
}

// Refund gives back what the request has spent from its limits.
func (c *Call) Refund() { c.Admission().Finish(policy.Ending{Kind: policy.Undone}) }

// end ends the decision of a call whose response has this status, and adds the call to the usage of its key or user.
func (c *Call) end(status int) {
	row, now := meter.Request{Outcome: state.UsageAdmitted}, c.Now
	c.describeUsage(&row)
	switch {
	case c.response.proxied(): // the status is the upstream's, which may have taken long
		now = c.edge.cfg.Clock()
	case c.checkResults.limited(status):
		row.Outcome = state.UsageRefused
	case status >= http.StatusBadRequest:
		row.Outcome = state.UsageFailed
	}
	c.countCaller(status, now)
	c.decision.End(c.edge.cfg.Meter, &row, now)
}

// describeUsage puts the call's sender, route and tag into row. The organization is empty if no customer is billed.
func (c *Call) describeUsage(row *meter.Request) {
	if c.to.kind == KindConsole && c.sent.byCookie() { // an open console would be among the busiest
		return
	}
	row.Who, row.TimeZone, row.Tag = whoIs(c.Principal), c.timeZone(), c.statedCost.tag
	if k := c.checkResults.failedKey; k != nil {
		row.Who = meter.Who{Organization: k.Organization, Owner: k.Owner, Subject: k.ID}
	} else if c.Credential != nil && c.Principal.Foreign == nil {
		row.Tenant = uint32(c.Credential.Payer.OrganizationTenant().Customer)
	}
	if c.checkResults.usedKey && row.Subject == c.Principal.KeyID {
		row.Use = meter.Use{At: c.Now, From: c.Client.Addr}
	}
	if c.to.target != nil {
		row.Route = c.to.target.Name
	}
}

// timeZone returns the time zone of the caller's owner, or "".
func (c *Call) timeZone() string {
	if c.Credential == nil {
		return ""
	}
	return c.Credential.Payer.TimeZone()
}

// whoIs returns whose usage the requests of p are. The user of another issuer counts under that issuer in place of an organization,
// so only operators see the row, unless the token names a seller's owner.
func whoIs(p *credential.Principal) meter.Who {
	if t := p.Foreign; t != nil {
		return meter.Who{Organization: cmp.Or(t.Seller, t.Issuer), Owner: cmp.Or(t.Owner, t.Organization), Subject: t.Subject}
	}
	return meter.Who{Organization: p.OrganizationID, Owner: p.CountedOwner(), Subject: cmp.Or(p.KeyID, p.UserID)}
}

// endCheck counts and records a check of a service. The check has no response of its own, and has ended with err.
func (c *Call) endCheck(service *Call, err error) {
	status := http.StatusOK
	switch {
	case err == nil:
	case errors.Is(err, policy.ErrMoved), errors.Is(err, policy.ErrWouldWait):
		return // the check is repeated
	case errors.Is(err, policy.ErrRefused):
		status, c.record.entry.Code = http.StatusTooManyRequests, limitUsedUp.Code
	default:
		p, _ := web.ProblemOf(err)
		c.checkResults.noteFailedKey(p)
		status, c.record.entry.Code = p.Status, p.Code
	}
	c.end(status)
	c.endRecord(status, c.edge.cfg.Clock())
	service.record.checkStatus.Store(int32(status))
}
