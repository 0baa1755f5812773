package authapi

import (
	"context"

	"sluice/authapi/edge"
	"sluice/authapi/gubernatorpb"
	"sluice/authapi/ratelimit"
	"sluice/authapi/web"
)

// IdentityHeaderNames calls [edge.Edge.IdentityHeaderNames].
func (s *Server) IdentityHeaderNames() []string { return s.edge.IdentityHeaderNames() }

// CheckDescribed calls [edge.Edge.CheckDescribed].
func (s *Server) CheckDescribed(d *edge.Description) edge.Answer { return s.edge.CheckDescribed(d) }

// Disguised calls [edge.Edge.Disguised].
func (s *Server) Disguised(name string) bool { return s.edge.Disguised(name) }

// ReadsHeader calls [edge.Edge.ReadsHeader].
func (s *Server) ReadsHeader(name string) bool { return s.edge.ReadsHeader(name) }

// Withheld calls [edge.Edge.Withheld].
func (s *Server) Withheld(a *edge.Answer, name string) bool { return s.edge.Withheld(a, name) }

// WithoutCookies calls [browser.Rules.WithoutCookies].
func (s *Server) WithoutCookies(header string) string {
	return string(s.browsers.WithoutCookies([]byte(header)))
}

// LimitDescriptors calls [ratelimit.Service.LimitDescriptors].
func (s *Server) LimitDescriptors(domain string, list []ratelimit.Descriptor) (statuses []ratelimit.DescriptorStatus, over bool, err error) {
	return s.limits.LimitDescriptors(domain, list)
}

// LimitDescriptorsContext calls [ratelimit.Service.LimitDescriptorsContext].
func (s *Server) LimitDescriptorsContext(ctx context.Context, domain string, list []ratelimit.Descriptor) (statuses []ratelimit.DescriptorStatus, over bool, err error) {
	return s.limits.LimitDescriptorsContext(ctx, domain, list)
}

// DescriptorHeaders calls [ratelimit.Service.DescriptorHeaders].
func (s *Server) DescriptorHeaders(statuses []ratelimit.DescriptorStatus) []web.HeaderPair {
	return s.limits.DescriptorHeaders(statuses)
}

// GetRateLimits calls [ratelimit.Service.GetRateLimits].
func (s *Server) GetRateLimits(ctx context.Context, organization string, req *gubernatorpb.GetRateLimitsReq) (*gubernatorpb.GetRateLimitsResp, error) {
	return s.limits.GetRateLimits(ctx, organization, req)
}

// GubernatorHealth calls [ratelimit.Service.GubernatorHealth].
func (s *Server) GubernatorHealth() *gubernatorpb.HealthCheckResp { return s.limits.GubernatorHealth() }
