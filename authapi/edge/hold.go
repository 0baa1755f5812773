package edge

import (
	"crypto/rand"
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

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
