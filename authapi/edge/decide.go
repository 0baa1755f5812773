package edge

import (
	"cmp"
	"crypto/rand"
	"errors"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// This part asks the limits. layers.go says which of them a request spends from.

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

// Gathered reports whether a batch has the calls of several callers, which one of Sluice's clients has gathered. A check that is invalid is
// then left undecided, and so is one that would wait, unless mayWait is true. The client sends those again.
func (c *Call) Gathered() (gathered, mayWait bool) {
	switch string(c.HTTP.Request.Header.Peek("Sluice-Gathered")) {
	case "now":
		return true, false
	case "wait":
		return true, true
	}
	return false, true
}

// hold returns the hold for the described call c. It belongs to the service's organization, because the customer must not settle it.
func (q *Check) hold(c *Call, service *credential.Entry) *policy.Hold {
	if q.DryRun { // service is nil if an operator asks
		return &policy.Hold{Units: q.Hold}
	}
	var random [16]byte
	rand.Read(random[:])
	organization := service.Principal.OrganizationID
	id := quota.NewHoldID(organization, random)
	return &policy.Hold{ID: id, Units: q.Hold, Open: func(h *quota.Hold, held meter.Held) (bool, error) {
		held.Who, held.Environment, held.Tag = whoIs(c.Principal), c.Principal.Environment, c.statedCost.tag
		held.TimeZone = c.timeZone()
		if c.to.target != nil {
			held.Route = c.to.target.Name
		} else if missed := policy.MissedByHold(&c.Credential.Payer, &held); missed != "" {
			return false, holdNeedsRoute(missed)
		}
		h.Note = held.Note()
		ctx, cancel := c.Context()
		defer cancel()
		change := quota.HoldChange{ID: id, Organization: organization, Open: h, TTL: q.HoldFor.Milliseconds()}
		replica.NameHold(q.Claim, id)
		result, err := c.edge.cfg.Cluster.OpenHold(ctx, change, q.Claim)
		if replica.RefusedWith(err, string(quota.NoRoom)) { // a verdict, because an error would pass a service that fails open
			return false, web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded",
				"the organization has the maximum number of balances, entries and holds; a hold counts until an hour after its end")
		}
		if err != nil || result.Outcome == string(quota.Short) {
			return false, err
		}
		q.HoldID = quota.FormatHoldID(id)
		return true, nil
	}}
}

// holdNeedsRoute refuses a hold whose settlement would charge nothing under the policy missed.
func holdNeedsRoute(missed string) error {
	p := web.NewProblem(http.StatusBadRequest, "invalid_request", "a hold needs route and method, because the policy "+missed+" charges only at its routes")
	p.Errors = []web.FieldError{{Field: "route", Detail: "is required with hold"}}
	return p
}
