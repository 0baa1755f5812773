package keycheck

import (
	"net/http"

	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// mayStateCost returns a 403 if the check raises the cost or takes a hold, and its credential spends a balance that is out of the
// caller's reach.
func (q *check) mayStateCost(caller *credential.Principal) error {
	if !caller.IsTest() && caller.Owner == "" || q.Stated <= q.Cost && q.Hold == 0 {
		return nil
	}
	for _, name := range q.Credential.Payer.Balances() {
		if why := q.Settings.OutOfReach(name, caller.IsTest(), caller.Owner); why != "" {
			return web.NewProblem(http.StatusForbidden, "forbidden", why)
		}
	}
	return nil
}
