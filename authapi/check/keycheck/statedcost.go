package keycheck

import (
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// mayStateCost returns a 403 if the check raises the cost or takes a hold, and its credential spends a balance that is out of the
// caller's reach. A tag that selects a fixed price of such a balance states a cost too.
func (q *check) mayStateCost(caller *credential.Principal) error {
	states := q.Stated > q.Cost || q.Hold != 0
	if !caller.IsTest() && caller.Owner == "" || !states && q.Tag == "" {
		return nil
	}
	for _, name := range q.Credential.Payer.Balances() {
		if !states && !q.Credential.Payer.TagSetsPrice(name.Policy, q.Need.Counted, q.Tag) {
			continue
		}
		if why := q.Settings.OutOfReach(name, caller.IsTest(), caller.Owner); why != "" {
			return web.NewProblem(http.StatusForbidden, "forbidden", why)
		}
	}
	return nil
}
