package authapi

import "sluice/authapi/policy"

// Unpayable is a rule of a route that costs more than one of its limits ever admits at once.
type Unpayable = policy.Unpayable

// UnpayableCosts returns each such pair of rule and limit. Limits of 0 are left out.
func UnpayableCosts(limits LimitConfig, routes []Route) []Unpayable {
	return policy.UnpayableCosts(limits, routes)
}
