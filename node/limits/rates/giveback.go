package rates

import (
	"context"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

const pathReturn = "/v1/rates/return"

// CallReturn implements [limiter.Config.CallReturn].
func (s *Service) CallReturn(node string, r limiter.Return) (limiter.Returned, error) {
	return callBriefly[limiter.Returned](s, node, pathReturn, r)
}

func (s *Service) serveReturn(_ context.Context, _ string, r limiter.Return) (limiter.Returned, error) {
	if lim := s.c.Limits.Limiter(); lim != nil {
		return lim.ApplyReturn(r), nil
	}
	return limiter.Returned{}, state.ErrUnavailable
}
