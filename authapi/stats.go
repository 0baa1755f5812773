package authapi

import (
	"sluice/authapi/cluster"
)

// Queues returns the figures of the API's bounded queues.
func (s *Server) Queues() []QueueCount {
	requests, webSockets := s.Gateway.Queues()
	reports, exports := s.Usage.Queues()
	return []QueueCount{s.Passwords.Queue(), s.cluster.Queue(), s.Edge.Queue(), s.Exports.Count(), s.Shadows.Queue(), requests, webSockets, reports, exports}
}

// RefusedRequests calls [refusal.Memory.Entries].
func (s *Server) RefusedRequests(id string) []cluster.AuditEntry {
	return s.Edge.Refusals().Entries(id, s.cfg.NodeID)
}
