package authapi

import (
	"sluice/authapi/base/queue"
	"sluice/authapi/policy"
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

// RunningAdvances calls [policy.RunningAdvances].
func (s *Server) RunningAdvances(bucket limiter.BucketID, now int64) int64 {
	return policy.RunningAdvances(s.Edge.Live(), bucket, now)
}
