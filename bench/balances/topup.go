package balances

import (
	"context"
	"time"

	"sluice/bench/stats"
)

const (
	topUpsPerNode     = 3
	topUpWithinMillis = 200
)

// topUp grants one unit for each node, at each node in turn. Every node has just refused the customer, and may remember that.
// The time runs from the grant's answer until the last node has admitted a request.
func (s *session) topUp(ctx context.Context) error {
	var millis []float64
	for round := range topUpsPerNode * len(s.Targets) {
		if err := s.awaitEverywhere(ctx, "refuses the empty balance", empty); err != nil {
			return err
		}
		if err := s.grant(ctx, s.target(round), int64(len(s.Targets))); err != nil {
			return err
		}
		granted := time.Now()
		if err := s.awaitEverywhere(ctx, "admits a request after the top-up", admitted); err != nil {
			return err
		}
		millis = append(millis, float64(time.Since(granted).Milliseconds()))
	}
	spread := stats.SpreadOf(millis)
	s.result.atMost("ms until spent at every node, median", spread.Median, topUpWithinMillis)
	s.result.atMost("ms until spent at every node, longest", spread.Greatest, topUpWithinMillis)
	return nil
}

// awaitEverywhere asks each node for one unit until the request has this outcome.
func (s *session) awaitEverywhere(ctx context.Context, what string, o outcome) error {
	return together(ctx, len(s.Targets), func(ctx context.Context, i int) error {
		return s.await(ctx, s.Targets[i]+" "+what, func() error { return s.verify(ctx, s.Targets[i], 1).want(o) })
	}, nil)
}
