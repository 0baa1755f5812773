package authapi

import (
	"net/netip"
	"slices"

	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/edge/callers"
	"sluice/authapi/edge/conn"
	"sluice/authapi/gateway"
	"sluice/authapi/policy"
	"sluice/authapi/warning"
	"sluice/limiter"
)

// Queues returns the figures of the API's bounded queues.
func (s *Server) Queues() []QueueCount {
	requests, webSockets := s.gateway.Queues()
	reports, exports := s.usage.Queues()
	return []QueueCount{s.passwords.Queue(), s.cluster.Queue(), s.edge.Queue(), s.exports.Count(), s.shadows.Queue(), requests, webSockets, reports, exports}
}

// Passwords returns the figures of password hashing: sign-ins, registrations and changes of passwords alike.
func (s *Server) Passwords() password.Count { return s.passwords.Count() }

// Decisions returns what each enforced policy has decided on this node.
func (s *Server) Decisions() []policy.DecisionCount { return s.edge.Live().Decisions() }

// ShadowCounts returns what each shadow policy would have decided on this node.
func (s *Server) ShadowCounts() []policy.ShadowCount { return s.edge.Live().ShadowCounts() }

// MalformedAddresses calls [conn.Acceptor.MalformedAddresses].
func (s *Server) MalformedAddresses() []conn.MalformedCount { return s.acceptor.MalformedAddresses() }

// Connections calls [conn.Acceptor.Connections].
func (s *Server) Connections() conn.ConnectionCount { return s.acceptor.Connections() }

// UntrustedDescriptions calls [conn.Acceptor.UntrustedDescriptions].
func (s *Server) UntrustedDescriptions() []conn.UntrustedCount {
	return s.acceptor.UntrustedDescriptions()
}

// Warnings returns the warnings about this node's traffic.
func (s *Server) Warnings() *warning.Recorder { return s.warnings }

// RefusedPreflights returns the names of the routes that forward no preflights, and have refused one in the last ten minutes.
func (s *Server) RefusedPreflights() []string { return s.warnings.Subjects(warning.RefusedPreflight) }

// OuterProxies returns the untrusted addresses that have forwarded for many clients in the last ten minutes, in order.
func (s *Server) OuterProxies() (list []netip.Addr) {
	for _, address := range s.warnings.Subjects(warning.OuterProxy) {
		list = append(list, netip.MustParseAddr(address))
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return list
}

// TrustedProxies calls [conn.Acceptor.TrustedProxies].
func (s *Server) TrustedProxies() []netip.Prefix { return s.acceptor.TrustedProxies() }

// Callers calls [edge.Edge.Callers].
func (s *Server) Callers() callers.Counts { return s.edge.Callers() }

// CallerTable calls [edge.Edge.CallerTable].
func (s *Server) CallerTable() *callers.Table { return s.edge.CallerTable() }

// RefusedRequests calls [refusal.Memory.Entries].
func (s *Server) RefusedRequests(id string) []cluster.AuditEntry {
	return s.edge.Refusals().Entries(id, s.cfg.NodeID)
}

// LastRefused calls [refusal.Memory.Last].
func (s *Server) LastRefused(bucket limiter.BucketID) string { return s.edge.Refusals().Last(bucket) }

// Requests calls [sluice/authapi/edge.Traffic.Requests].
func (s *Server) Requests() []edge.RequestCount { return s.edge.Traffic().Requests() }

// RequestDurations calls [sluice/authapi/edge.Traffic.RequestDurations].
func (s *Server) RequestDurations() []edge.RequestDurations {
	return s.edge.Traffic().RequestDurations()
}

// CredentialCache calls [edge.Edge.CredentialCache].
func (s *Server) CredentialCache() edge.CacheCount { return s.edge.CredentialCache() }

// ForeignCustomer calls [credential.Store.ForeignCustomer].
func (s *Server) ForeignCustomer(tenant limiter.Tenant) (issuer, name string) {
	return s.credentials.ForeignCustomer(tenant)
}

// Upstreams calls [gateway.Gateway.Upstreams].
func (s *Server) Upstreams() []gateway.UpstreamCount { return s.gateway.Upstreams() }

// GatewayRoutes calls [gateway.Gateway.GatewayRoutes].
func (s *Server) GatewayRoutes() []gateway.RouteCount { return s.gateway.GatewayRoutes() }

// UpstreamDurations calls [gateway.Gateway.UpstreamDurations].
func (s *Server) UpstreamDurations() []gateway.UpstreamDurations {
	return s.gateway.UpstreamDurations()
}

// UnmatchedDescriptors calls [ratelimit.Service.UnmatchedDescriptors].
func (s *Server) UnmatchedDescriptors() (domain, entries uint64) {
	return s.limits.UnmatchedDescriptors()
}
