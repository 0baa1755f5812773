package authapi

import (
	"sluice/authapi/gateway"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// CostSource says where an upstream's answer states what its request has cost.
type CostSource = price.Source

// UnpricedAnswers returns how often a successful answer did not state the cost that a policy expects, or broke off.
func (s *Server) UnpricedAnswers() uint64 { return s.gateway.UnpricedAnswers() }

// PricedRequests returns how often a policy has expected a cost from an answer. UnpricedAnswers counts a part of these.
func (s *Server) PricedRequests() uint64 { return s.gateway.PricedRequests() }

// DefaultCosts calls [gateway.Gateway.DefaultCosts].
func (s *Server) DefaultCosts() []gateway.DefaultCostCount { return s.gateway.DefaultCosts() }

// RunningAdvances calls [policy.RunningAdvances].
func (s *Server) RunningAdvances(bucket limiter.BucketID, now int64) int64 {
	return policy.RunningAdvances(s.edge.Live(), bucket, now)
}

// LostSlots returns how many requests were cancelled because this node could not keep their slots.
func (s *Server) LostSlots() uint64 { return s.gateway.LostSlots() }

// Unpayable is a rule of a route that costs more than one of its limits ever admits at once.
type Unpayable = policy.Unpayable

// UnpayableCosts returns each such pair of rule and limit. Limits of 0 are left out.
func UnpayableCosts(limits policy.LimitConfig, routes []route.Route) []Unpayable {
	return policy.UnpayableCosts(limits, routes)
}
