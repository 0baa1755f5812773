package grpcapi

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"sluice/authapi/check/gubernatorpb"
)

// gubernator is pb.gubernator.V1.
type gubernator struct {
	gubernatorpb.UnimplementedV1Server
	server *Server
}

// GetRateLimits implements the service.
func (g *gubernator) GetRateLimits(ctx context.Context, req *gubernatorpb.GetRateLimitsReq) (*gubernatorpb.GetRateLimitsResp, error) {
	resp, err := g.server.cfg.Checks.GetRateLimits(ctx, "", req)
	if err != nil {
		return nil, g.server.failure("GetRateLimits", err)
	}
	return resp, nil
}

// HealthCheck implements the service. Like Gubernator's own it fails with UNAVAILABLE if the node is not fit for traffic.
func (g *gubernator) HealthCheck(context.Context, *gubernatorpb.HealthCheckReq) (*gubernatorpb.HealthCheckResp, error) {
	health := g.server.cfg.Checks.GubernatorHealth()
	if health.GetStatus() != "healthy" {
		return nil, status.Error(codes.Unavailable, health.GetMessage())
	}
	return health, nil
}
