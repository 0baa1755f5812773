package scale

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Limits measures the forward-auth check under limits by owner. Every owner has one key.
//
// Each run has a new cluster, which is alone on the machine, so that no run pays for the background work of another. The nodes know
// all keys before the limits apply. So the beginning of the load is like the beginning of a month.
type Limits struct {
	Setup
	// Cases are the limits to measure, such as "none" or "100/minute+100000/month". The others are compared with the first.
	Cases         []string
	Sizes         []int    // numbers of owners
	Nodes         []int    // sizes of the clusters
	Distributions []string // "uniform", "zipf"
	Connections   int
	Duration      time.Duration // of one run's load
}

const (
	// The load's first part lasts for firstPart, and its steady part begins at steadyFrom. In a short run, the first part is a
	// third, and the steady part is the second half.
	firstPart  = 20 * time.Second
	steadyFrom = time.Minute
	// dipSeconds is the length of the periods among which the slowest is reported.
	dipSeconds = 10

	// Before the load, probes further owners send their first request to the leader, and as many to a follower.
	probes     = 15
	probePause = 30 * time.Millisecond
)

// Run measures every combination of the options. After an error or an interruption, it returns the runs that are complete.
func (l *Limits) Run(ctx context.Context) (*LimitsReport, error) {
	cases := make([][]local.Limit, len(l.Cases))
	if err := l.check(func(wrong func(string, ...any)) {
		if len(cases) == 0 {
			wrong("limit: want at least one, such as 100/minute")
		}
		for i, text := range l.Cases {
			var err error
			if cases[i], err = local.ParseLimits(text); err != nil {
				wrong("limit: %w", err)
			}
		}
		checkNumbers(wrong, "keys", l.Sizes, maxKeys)
		checkNumbers(wrong, "nodes", l.Nodes, maxNodes)
		checkNames(wrong, "distribution", l.Distributions, uniform, zipf)
		checkLoad(wrong, l.Connections, l.Duration)
	}); err != nil {
		return nil, err
	}
	r := &LimitsReport{
		Header: l.header(ctx, "limits"), Organizations: l.Organizations, Connections: l.Connections, Seconds: l.Duration.Seconds(),
		FirstSeconds: l.firstPart().Seconds(), SteadySeconds: (l.Duration - l.steadyFrom()).Seconds(),
	}
	for _, nodes := range ascending(l.Nodes) {
		for _, size := range ascending(l.Sizes) {
			for _, distribution := range l.Distributions {
				if err := l.measureCases(ctx, r, LimitsRow{Nodes: nodes, Size: size, Distribution: distribution}, cases); err != nil {
					return r, err
				}
			}
		}
	}
	return r, r.err()
}

func (l *Limits) firstPart() time.Duration  { return min(firstPart, l.Duration/3) }
func (l *Limits) steadyFrom() time.Duration { return min(steadyFrom, l.Duration/2) }

// measureCases adds a row like template for each case. The cases take turns, and each round begins with another case.
func (l *Limits) measureCases(ctx context.Context, r *LimitsReport, template LimitsRow, cases [][]local.Limit) error {
	rows := slices.Repeat([]LimitsRow{template}, len(cases))
	defer r.add(rows)
	for round := range l.Rounds {
		for turn := range rows {
			i := (round + turn) % len(rows)
			row := &rows[i]
			row.Limit = l.Cases[i]
			l.tell("%s: round %d of %d", row.name(), round+1, l.Rounds)
			run, err := l.measureRun(ctx, r, row, cases[i])
			if err != nil {
				return err
			}
			row.Rounds = append(row.Rounds, run)
			l.tell("%s µs a check at first, then %s µs and %s checks a second", report.Digits(run.First.CPU), report.Digits(run.Steady.CPU),
				report.Rate(run.Steady.Rate))
		}
	}
	return nil
}

// measureRun starts a cluster with these limits, and loads it.
func (l *Limits) measureRun(ctx context.Context, r *LimitsReport, row *LimitsRow, limits []local.Limit) (run LimitsRun, err error) {
	owners := row.Size + 2*probes
	c, err := l.start(ctx, local.ClusterConfig{Nodes: row.Nodes, Keys: owners * (1 + len(limits)), Owners: true})
	if err != nil {
		return run, err
	}
	defer c.close()
	loop := local.Loop{Targets: c.URLs, Connections: l.Connections, Request: local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey)}
	if err := c.ImportKeys(ctx, owners); err != nil {
		return run, err
	}
	if _, err := r.measure(c.Pids, func() (local.Result, error) { return loop.Each(ctx, 0, owners) }); err != nil {
		return run, err
	}
	if err := c.LimitOwners(ctx, limits); err != nil {
		return run, err
	}
	if err := c.AwaitIdle(ctx); err != nil {
		return run, err
	}
	if run.AtLeader, run.AtFollower, err = probe(ctx, r, c, loop, row.Size); err != nil {
		return run, err
	}
	l.tell("loading the cluster for %v; node 1 has the admin listener %s", l.Duration, c.Admin(0))
	err = l.load(ctx, r, c, loop, row, &run)
	return run, err
}

// probe returns the median latency of an owner's first request on the idle cluster, in microseconds. It uses the keys from `key` on.
func probe(ctx context.Context, r *LimitsReport, c *cluster, loop local.Loop, key int) (atLeader, atFollower float64, err error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return 0, 0, err
	}
	var samples [2][]Sample
	loop.Connections = 1
	for range probes {
		for i := range min(len(samples), len(c.URLs)) {
			if err := apiclient.Pause(ctx, probePause); err != nil {
				return 0, 0, err
			}
			loop.Targets = []string{c.URLs[(leader+i)%len(c.URLs)]}
			result, err := loop.Once(ctx, key, key+1)
			if err != nil {
				return 0, 0, err
			}
			samples[i] = append(samples[i], r.sample(result, 0))
			key++
		}
	}
	return spread(samples[0], p99Of).Median, spread(samples[1], p99Of).Median, nil
}

// load runs the parts of the load without a pause between them.
func (l *Limits) load(ctx context.Context, r *LimitsReport, c *cluster, loop local.Loop, row *LimitsRow, run *LimitsRun) error {
	loop.Refusals, loop.Answers = true, new(atomic.Int64)
	stop := watch(c, loop.Answers, run)
	defer func() {
		stop()
		run.Dip = dip(run.Timeline[min(int(l.steadyFrom().Seconds()), len(run.Timeline)):])
	}()
	for _, part := range []struct {
		sample *Sample
		length time.Duration
	}{{&run.First, l.firstPart()}, {new(Sample), l.steadyFrom() - l.firstPart()}, {&run.Steady, l.Duration - l.steadyFrom()}} {
		var err error
		*part.sample, err = r.measure(c.Pids, func() (local.Result, error) {
			return loop.Random(ctx, row.Size, row.Distribution == zipf, part.length)
		})
		if err != nil {
			return err
		}
		run.Refused += part.sample.Refused
		run.Failed += part.sample.Failed
	}
	return nil
}

// watch fills in the run's timeline and peak of memory, until the returned function is called.
func watch(c *cluster, answers *atomic.Int64, run *LimitsRun) (stop func()) {
	stopped := make(chan struct{})
	run.Peak = c.memory()
	go func() {
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		for last := time.Now(); ; {
			select {
			case <-stopped:
				return
			case <-ticker.C:
			}
			now := time.Now()
			run.Timeline = append(run.Timeline, float64(answers.Swap(0))/now.Sub(last).Seconds())
			run.Peak, last = run.Peak.max(c.memory()), now
		}
	}()
	return func() { stopped <- struct{}{} }
}

// dip divides the lowest throughput of any dipSeconds in a row by the median of all such periods. It returns 0 for a shorter timeline.
func dip(timeline []float64) float64 {
	var periods []float64
	for ; len(timeline) >= dipSeconds; timeline = timeline[1:] {
		periods = append(periods, stats.Mean(timeline[:dipSeconds]))
	}
	if s := stats.SpreadOf(periods); s.Median > 0 {
		return s.Least / s.Median
	}
	return 0
}
