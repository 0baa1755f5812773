package grpcapi_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc/codes"

	"sluice/authapi/apitest/authtest"
	"sluice/authapi/check/gubernatorpb"
)

// A node that is not fit for traffic fails Gubernator's health check: probes look at the status of the call.
func TestGubernator_HealthCheckFailsWithTheNode(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	ask := func() error {
		resp, err := gubernatorpb.NewV1Client(s.conn).HealthCheck(within(t), &gubernatorpb.HealthCheckReq{})
		if err == nil && resp.GetStatus() != "healthy" {
			t.Errorf("status %q without an error", resp.GetStatus())
		}
		return err
	}
	if err := ask(); err != nil {
		t.Errorf("a good node: %v", err)
	}
	s.cluster.SetHealth(authtest.HealthCheck{Name: "leader", Err: errors.New("none")}, authtest.HealthCheck{Name: "caught_up", Err: errors.New("no")})
	wantCode(t, ask(), codes.Unavailable, "failing: leader, caught_up")
	s.cluster.SetHealth(authtest.HealthCheck{Name: "leader"})
	s.api.SetDraining()
	wantCode(t, ask(), codes.Unavailable, "failing: draining")
}

// A call may ask nothing.
func TestGubernator_NoRequests(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	resp, err := gubernatorpb.NewV1Client(s.conn).GetRateLimits(within(t), &gubernatorpb.GetRateLimitsReq{})
	if err != nil || len(resp.GetResponses()) != 0 {
		t.Errorf("%v, %v", resp, err)
	}
	many := make([]*gubernatorpb.RateLimitReq, 1001)
	for i := range many {
		many[i] = &gubernatorpb.RateLimitReq{}
	}
	_, err = gubernatorpb.NewV1Client(s.conn).GetRateLimits(within(t), &gubernatorpb.GetRateLimitsReq{Requests: many})
	wantCode(t, err, codes.InvalidArgument, "at most 1000")
}
