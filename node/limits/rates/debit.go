package rates

import (
	"context"
	"time"

	"sluice/limiter"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	pathDebit = "/v1/rates/debit"
	// debitTimeout is as long as a request waits for a loan.
	debitTimeout = 500 * time.Millisecond
	// maxDebits bounds the calls under way, so that clients cannot crowd out the cluster's own calls.
	maxDebits = 32
)

// CallDebit implements [limiter.Config.CallDebit].
func (s *Service) CallDebit(node string, d limiter.Debit) (limiter.Receipt, error) {
	return callBriefly[limiter.Receipt](s, node, pathDebit, d)
}

// callBriefly calls a peer on behalf of a client's request.
func callBriefly[Result any](s *Service, node, path string, request any) (result Result, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), debitTimeout)
	defer cancel()
	select {
	case s.debits <- struct{}{}:
		defer func() { <-s.debits }()
	case <-ctx.Done():
		return result, ctx.Err()
	}
	return peer.Call[Result](ctx, s.c.Network.Client(), node, path, request, peer.MaxSmallBody)
}

func (s *Service) serveDebit(_ context.Context, _ string, d limiter.Debit) (limiter.Receipt, error) {
	if lim := s.c.Limits.Limiter(); lim != nil {
		return lim.ApplyDebit(d), nil
	}
	return limiter.Receipt{}, state.ErrUnavailable
}
