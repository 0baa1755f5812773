package balances

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/load"
	"sluice/bench/local"
	"sluice/bench/stats"
)

const (
	cpuMetric   = "process_cpu_seconds_total"
	waitsMetric = "sluice_quota_waits_total"
	itemsMetric = "sluice_quota_items_total"

	busyRounds = 10
	// reportsWithin is how long a node may wait before it reports what it has spent.
	reportsWithin = 1500 * time.Millisecond
)

// rise returns by how much a counter rises at each node during work.
func (s *session) rise(ctx context.Context, metric string, work func() error) ([]float64, error) {
	rises := make([]float64, len(s.Operators))
	add := func(sign float64) error {
		return together(ctx, len(rises), func(ctx context.Context, i int) error {
			value, err := load.ReadMetric(ctx, s.Operators[i], metric)
			rises[i] += sign * value
			return err
		}, nil)
	}
	if err := add(-1); err != nil {
		return nil, err
	}
	if err := work(); err != nil {
		return nil, err
	}
	return rises, add(1)
}

func sum(values []float64) float64 { return stats.Mean(values) * float64(len(values)) }

// busy sends one key's checks to the route with the balance and to the route without, in pairs of rounds. The order alternates,
// because a machine's speed drifts. An additional first pair warms the nodes up; its waits count too.
func (s *session) busy(ctx context.Context) error {
	if err := s.grant(ctx, s.Targets[0], 1e12); err != nil {
		return err
	}
	var ratios []float64
	var requests [2]int64
	waits, err := s.rise(ctx, waitsMetric, func() error {
		for round := range busyRounds + 1 {
			var micros [2]float64
			for _, i := range []int{round % 2, 1 - round%2} {
				good, cpuSeconds, err := s.busyRound(ctx, []string{creditsPath, ratePath}[i])
				if err != nil {
					return err
				}
				requests[i], micros[i] = requests[i]+good, 1e6*cpuSeconds/float64(max(good, 1))
			}
			if round > 0 && min(micros[0], micros[1]) > 0 {
				ratios = append(ratios, micros[0]/micros[1])
				s.Progress(fmt.Sprintf("round %d of %d: %.1f µs with the balance, %.1f without", round, busyRounds, micros[0], micros[1]))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(ratios) == 0 {
		return errors.New("the rounds are too short to measure CPU time")
	}
	s.result.atMost("% of requests that waited", 100*sum(waits)/float64(max(requests[0], 1)), 1)
	s.result.atMost("processor time ÷ that of a rate", stats.SpreadOf(ratios).Median, 1.2)
	st, err := s.statement(ctx)
	if err == nil {
		s.result.count("spent", st.Spent, requests[0], requests[0])
	}
	return err
}

func (s *session) busyRound(ctx context.Context, path string) (good int64, cpuSeconds float64, err error) {
	headers := s.customer + "\r\nX-Forwarded-Method: POST\r\nX-Forwarded-Uri: " + path
	loop := local.Loop{
		Targets: s.Targets, Trust: s.Trust, Connections: s.Connections,
		Request: local.Get(apiclient.VerifyPath, "X-API-Key", func(dst []byte, _ int) []byte { return append(dst, headers...) }),
	}
	cpu, err := s.rise(ctx, cpuMetric, func() error {
		r, err := loop.Random(ctx, 1, false, s.Duration/busyRounds)
		if good = r.Good; err == nil && r.Failed > r.Good/100+int64(s.Connections) {
			err = fmt.Errorf("%d requests for %s failed: %s", r.Failed, path, r.Failure)
		}
		return err
	})
	return good, sum(cpu), err
}

// flood counts the items that the nodes write into the log while they refuse a customer who has spent everything.
func (s *session) flood(ctx context.Context) error {
	if err := s.grant(ctx, s.Targets[0], int64(len(s.Targets))); err != nil {
		return err
	}
	if err := s.awaitEverywhere(ctx, "admits a request", admitted); err != nil {
		return err
	}
	if err := s.awaitQuiet(ctx); err != nil {
		return err
	}
	var outcomes [unexpected + 1]atomic.Int64
	begun := time.Now()
	items, err := s.rise(ctx, itemsMetric, func() error {
		end := time.Now().Add(s.Duration)
		return together(ctx, max(s.Connections, len(s.Targets)), func(ctx context.Context, i int) error {
			for time.Now().Before(end) && ctx.Err() == nil {
				outcomes[s.verify(ctx, s.target(i), 1).outcome].Add(1)
			}
			return nil
		}, nil)
	})
	if err != nil {
		return err
	}
	var sent int64
	for i := range outcomes {
		sent += outcomes[i].Load()
	}
	s.result.count("requests admitted", outcomes[admitted].Load(), 0, 0)
	s.result.count("refused for the balance", outcomes[empty].Load(), sent/2+1, sent)
	s.result.count("most items of a node", int64(slices.Max(items)), 0, 1+int64(time.Since(begun)/time.Second))
	return nil
}

// awaitQuiet waits until the nodes have reported all that was spent before.
func (s *session) awaitQuiet(ctx context.Context) error {
	if _, err := s.rise(ctx, itemsMetric, ctx.Err); err != nil { // waiting does not help against a wrong admin listener
		return err
	}
	return s.await(ctx, "the nodes write no items", func() error {
		items, err := s.rise(ctx, itemsMetric, func() error { return apiclient.Pause(ctx, reportsWithin) })
		if err == nil && sum(items) > 0 {
			err = errors.New("other clients use quotas or balances")
		}
		return err
	})
}
