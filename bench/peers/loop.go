package main

import (
	"context"
	"fmt"
	"time"

	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/local"
)

// withLoop makes a loop over n different requests the server's load. It first sends each request once to each target, so
// that no round pays for a first use. After an error the server is stopped.
func (s *server) withLoop(ctx context.Context, p *plan, loop local.Loop, n int) (*server, error) {
	loop.Connections = p.concurrency
	err := p.measureIdle(ctx, s)
	if err == nil {
		_, err = s.measured(p, func() (local.Result, error) { return loop.Each(ctx, 0, n) })
	}
	if err != nil {
		s.stop()
		return nil, err
	}
	s.load = func(ctx context.Context) (compare.PeerRound, error) {
		return s.warmedUp(p, func(d time.Duration) (local.Result, error) {
			return loop.Random(ctx, n, p.distribution == load.Zipf, d)
		})
	}
	return s, nil
}

// warmedUp sends a load for the plan's warm-up, and then measures it for the plan's duration.
func (s *server) warmedUp(p *plan, send func(time.Duration) (local.Result, error)) (compare.PeerRound, error) {
	if p.warmup > 0 {
		if _, err := s.measured(p, func() (local.Result, error) { return send(p.warmup) }); err != nil {
			return compare.PeerRound{}, err
		}
	}
	return s.measured(p, func() (local.Result, error) { return send(p.duration) })
}

// measured sends a load and returns its figures. Failures go to s.failed, so they count even if the figures are not used.
func (s *server) measured(p *plan, send func() (local.Result, error)) (compare.PeerRound, error) {
	before, own := s.usage().CPU, ownCPU()
	r, err := send()
	if r.Failed > 0 {
		s.failed += r.Failed
		fmt.Fprintf(p.stderr, "peers: %d requests failed, for example with %s\n", r.Failed, r.Failure)
	}
	return compare.PeerRound{
		Throughput: r.Rate(), P50Micros: float64(r.P50.Microseconds()), P99Micros: float64(r.P99.Microseconds()), Admitted: r.Good,
		ServerMicros: r.MicrosEach(s.usage().CPU - before), ClientMicros: r.MicrosEach(ownCPU() - own),
	}, err
}
