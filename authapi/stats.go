package authapi

import (
	"sluice/authapi/base/queue"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/limiter"
)

// Queues returns the figures of the API's bounded queues.
func (s *Server) Queues() []queue.Count {
	requests, webSockets := s.Gateway.Queues()
	reports, exports := s.Usage.Queues()
	return []queue.Count{s.Passwords.Queue(), s.cluster.Queue(), s.Edge.Queue(), s.Exports.Count(), s.Shadows.Queue(), requests, webSockets, reports, exports}
}

// RefusedRequests calls [refusal.Memory.Entries].
func (s *Server) RefusedRequests(id string) []replica.AuditEntry {
	return s.Edge.Refusals().Entries(id, s.cfg.NodeID)
}

// CostSource says where an upstream's answer states what its request has cost.
type CostSource = price.Source

// RunningAdvances calls [policy.RunningAdvances].
func (s *Server) RunningAdvances(bucket limiter.BucketID, now int64) int64 {
	return policy.RunningAdvances(s.Edge.Live(), bucket, now)
}

// Unpayable is a rule of a route that costs more than one of its limits ever admits at once.
type Unpayable = policy.Unpayable

// UnpayableCosts returns each such pair of rule and limit. Limits of 0 are left out.
func UnpayableCosts(limits policy.LimitConfig, routes []route.Route) []Unpayable {
	return policy.UnpayableCosts(limits, routes)
}
