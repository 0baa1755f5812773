package ratelimit

import (
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// mayCheckBalance returns a 403 if the caller must not spend the balance that a check names with p and key.
func mayCheckBalance(c *edge.Call, set *policy.Settings, p *policy.Limit, key []byte) error {
	switch caller := c.Principal; {
	case caller.IsTest():
		return web.NewProblem(http.StatusForbidden, "forbidden", "a test key cannot spend a balance with a check; use a live key")
	case caller.Owner != "":
		name := quota.BalanceName{Policy: p.Stored, By: quota.ByCheck, Subject: string(key)}
		if why := set.OutOfReach(name, false, caller.Owner); why != "" {
			return web.NewProblem(http.StatusForbidden, "forbidden", why)
		}
	}
	return nil
}
