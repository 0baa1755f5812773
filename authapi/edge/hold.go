package edge

import (
	"crypto/rand"
	"net/http"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/usage/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// hold returns the hold for the described call c. It belongs to the service's organization, because the customer must not settle it.
func (q *Check) hold(c *Call, service *credential.Entry) *policy.Hold {
	var random [16]byte
	rand.Read(random[:])
	organization := service.Principal.OrganizationID
	id := quota.NewHoldID(organization, random)
	return &policy.Hold{ID: id, Units: q.Hold, Open: func(h *quota.Hold, policies []string, priced bool) (bool, error) {
		held := meter.Held{Who: whoIs(c.Principal), Environment: c.Principal.Environment, Tag: c.tag, Policies: policies, Priced: priced}
		if c.target != nil {
			held.Route = c.target.Name
		}
		h.Note = held.Note()
		ctx, cancel := c.Context()
		defer cancel()
		change := quota.HoldChange{ID: id, Organization: organization, Open: h, TTL: q.HoldFor.Milliseconds()}
		result, err := c.edge.cluster.Propose(ctx, state.ChangeHold{Change: quota.Encode(change)})
		if cluster.RefusedWith(err, string(quota.NoRoom)) { // a verdict, because an error would pass a service that fails open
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
