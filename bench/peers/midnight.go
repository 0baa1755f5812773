package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/redis/go-redis/v9"

	"sluice/bench/apiclient"
	"sluice/bench/load"
	"sluice/bench/local"
)

// midnight measures one server under a fixed load, while the quotas of all owners begin a new period.
type midnight struct {
	Quota int64 `json:"quota"` // of each owner
	// Before is the length in seconds of the span before midnight, and After that of each of the two spans after it.
	Before int `json:"before"`
	After  int `json:"after"`
	// MostCPU and MostP50 are the greatest ratios that are wanted, or 0.
	MostCPU float64 `json:"most_cpu,omitempty"`
	MostP50 float64 `json:"most_p50,omitempty"`
	Rounds  []night `json:"rounds"`

	// start starts a server with the plan's keys. Its owners have this quota, whose period ends at the returned time.
	// That is at least `ahead` from the end of the start.
	start func(ctx context.Context, p *plan, dir string, quota int64, ahead time.Duration) (*server, time.Time, error)
}

// night is one round. It has the span before midnight, the first span after it, and the next.
type night [3]span

// span is what some seconds of the load cost.
type span struct {
	Seconds   float64 `json:"seconds"`
	Admitted  int64   `json:"admitted"`
	Failed    int64   `json:"failed"`
	CPUMicros float64 `json:"cpu_us"` // of all the server's processes together
	P50Micros float64 `json:"p50_us"`
	P99Micros float64 `json:"p99_us"`

	latencies *hdrhistogram.Histogram // nanoseconds
}

func (s *span) rate() float64 { return float64(s.Admitted) / s.Seconds }
func (s *span) cpu() float64  { return s.CPUMicros / float64(s.Admitted) }
func (s *span) p50() float64  { return s.P50Micros }
func (s *span) p99() float64  { return s.P99Micros }

// add adds one second of the load, in which the server used this processor time.
func (s *span) add(second *load.Second, latencies *hdrhistogram.Histogram, cpu time.Duration) {
	s.Seconds += second.Length
	s.Admitted += second.Admitted
	s.Failed += second.Failed + second.Refused
	s.CPUMicros += float64(cpu.Microseconds())
	if s.latencies == nil {
		s.latencies = latencies
	} else {
		s.latencies.Merge(latencies)
	}
	s.P50Micros = float64(s.latencies.ValueAtQuantile(50)) / 1e3
	s.P99Micros = float64(s.latencies.ValueAtQuantile(99)) / 1e3
}

func (p *plan) midnightRows() []row {
	const quota = 10_000
	after := max(int(p.duration/time.Second), 1)
	return []row{
		{Name: "midnight, 3 nodes", Midnight: &midnight{Quota: quota, Before: 6 * after, After: after, MostCPU: 1.3, MostP50: 2, start: clusterBeforeMidnight}},
		{Name: "midnight, Redis", Midnight: &midnight{Quota: quota, Before: 6 * after, After: after, start: redisBeforeMidnight}},
	}
}

// windowEndingAt returns the first second from earliest on at which a window of more than an hour and at most a day ends, and the seconds
// of that window. Fixed windows are counted from 1970, so its length divides that time.
func windowEndingAt(earliest time.Time) (end time.Time, seconds int64) {
	for at := earliest.Add(time.Second - 1).Unix(); ; at++ {
		for seconds = 3601; seconds <= 86_400; seconds++ {
			if at%seconds == 0 {
				return time.Unix(at, 0), seconds
			}
		}
	}
}

func clusterBeforeMidnight(ctx context.Context, p *plan, dir string, quota int64, ahead time.Duration) (*server, time.Time, error) {
	s, err := startWithKeys(ctx, p, dir, local.ClusterConfig{Nodes: 3, Keys: 2 * p.keys, Owners: true}, nil)
	if err != nil {
		return nil, time.Time{}, err
	}
	end, seconds := windowEndingAt(time.Now().Add(ahead))
	const policy = "[[limits.policies]]\nname = \"day\"\nby = [\"owner\"]\nalgorithm = \"fixed_window\"\nlimit = %d\nwindow = \"%ds\"\n"
	if err := s.cluster.ApplyLimits(ctx, fmt.Sprintf(policy, quota, seconds)); err != nil {
		s.stop()
		return nil, time.Time{}, err
	}
	return s, end, nil
}

// redisBeforeMidnight makes the counters of ownerScript in advance, so that they all expire at the same time.
func redisBeforeMidnight(ctx context.Context, p *plan, dir string, quota int64, ahead time.Duration) (*server, time.Time, error) {
	s, err := startRedisWith(ctx, p, dir, "-keys", strconv.Itoa(p.keys), "-owner-limits", fmt.Sprintf("%d/day", quota))
	if err != nil {
		return nil, time.Time{}, err
	}
	end := time.Now().Add(ahead + time.Second).Truncate(time.Second)
	client := redis.NewClient(&redis.Options{Addr: s.redis[0]})
	defer client.Close()
	pipe := client.Pipeline()
	for i := range p.keys {
		// The script would give a counter that is 0 another expiry.
		pipe.SetArgs(ctx, "day:cus_"+strconv.Itoa(i), 1, redis.SetArgs{ExpireAt: end})
	}
	if _, err := pipe.Exec(ctx); err != nil {
		s.stop()
		return nil, time.Time{}, fmt.Errorf("store counters: %w", err)
	}
	return s, end, nil
}

// lateError says by how much the load began too late for the span before midnight.
type lateError struct{ by time.Duration }

func (e *lateError) Error() string { return fmt.Sprintf("the load began %v too late", e.by) }

// measureMidnights fills in a row that has Midnight. Each round gets a new server, because a quota with another window is another quota.
func (p *plan) measureMidnights(ctx context.Context, r *row, home string) error {
	m := r.Midnight
	q := *p
	q.keys = p.owners
	// Midnight is fixed before the first use of the keys, so the time for that use is a guess.
	setUp := time.Second + time.Duration(q.keys)*600*time.Microsecond
	for len(m.Rounds) < p.rounds {
		n, failed, err := m.measure(ctx, &q, home, setUp+p.warmup)
		if late, found := errors.AsType[*lateError](err); found {
			setUp = (setUp + late.by) * 5 / 4
			fmt.Fprintf(p.stderr, "peers: %s: %v, so the round begins again\n", r.Name, err)
			continue
		}
		if err != nil {
			return err
		}
		m.Rounds = append(m.Rounds, n)
		r.Failed += failed
		fmt.Fprintf(p.stderr, "peers: %s: round %d of %d: a check costs %.0f us before midnight and %.0f us after it; p50 is %.0f us and %.0f us\n",
			r.Name, len(m.Rounds), p.rounds, n[0].cpu(), n[1].cpu(), n[0].p50(), n[1].p50())
	}
	return nil
}

// measure measures one round. Its first span begins about `ahead` after the server has started. failed includes the checks before that.
func (m *midnight) measure(ctx context.Context, p *plan, dir string, ahead time.Duration) (n night, failed int64, err error) {
	defer os.RemoveAll(dir)
	s, end, err := m.start(ctx, p, dir, m.Quota, ahead+time.Duration(m.Before)*time.Second)
	if err != nil {
		return n, 0, err
	}
	defer s.stop()
	if _, err := s.withLoop(ctx, p, verifyLoop(s), p.keys); err != nil {
		return n, 0, err
	}
	n, err = m.cross(ctx, p, s, end)
	return n, s.failed, err
}

// spanOf returns the span of the second that ends so many seconds after midnight. It returns false for a second of the warm-up.
func (m *midnight) spanOf(second int) (int, bool) {
	switch {
	case second > m.After:
		return 2, true
	case second > 0:
		return 1, true
	}
	return 0, second > -m.Before
}

// cross sends one load from now until the last span has ended.
func (m *midnight) cross(ctx context.Context, p *plan, s *server, midnight time.Time) (n night, err error) {
	// The load's seconds end a little before the clock's, so that no check of the new period counts for the old one.
	const early = 50 * time.Millisecond
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	errDone := errors.New("the last span has ended")
	pids := s.pids()
	var first int // the load's start, in seconds after midnight
	var cpu time.Duration
	offered := p.fixedLoad(s.targets, float64(p.rate))
	offered.Duration = time.Hour // it is cancelled earlier
	offered.Progress = func(done load.Progress) {
		if step := done.Step; step != nil {
			for _, e := range step.Errors {
				fmt.Fprintf(p.stderr, "peers: %d checks failed after about %.0f us, for example with %s\n", e.Count, step.FailedLatency.P50Micros, e.Example)
			}
		}
		if ctx.Err() != nil {
			return
		}
		if done.Begun {
			start := time.Now().Add(early + time.Second).Truncate(time.Second)
			first = int(start.Sub(midnight) / time.Second)
			if first > -m.Before {
				cancel(&lateError{time.Duration(first+m.Before) * time.Second})
			}
			_ = apiclient.Pause(ctx, time.Until(start)-early) // the load reports the end of ctx
			cpu = local.UsageOf(pids...).CPU
		}
		if done.Second == nil {
			return
		}
		before := cpu
		cpu = local.UsageOf(pids...).CPU
		s.failed += done.Second.Failed + done.Second.Refused
		second := first + int(math.Round(done.Second.Seconds))
		if i, counts := m.spanOf(second); counts {
			n[i].add(done.Second, done.Latencies, cpu-before)
		}
		if second >= 2*m.After {
			cancel(errDone)
		}
	}
	if _, err := offered.Run(ctx); !errors.Is(err, errDone) {
		return n, err
	}
	return n, nil
}

// printMidnights prints the spans of rows that have Midnight, and then their ratios.
func printMidnights(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\tseconds from midnight\tchecks/s\tCPU us\tp50 us\tp99 us\tfailed\t")
	for _, r := range rows {
		if r.LeftOut != "" {
			fmt.Fprintf(out, "%s\tleft out: %s\t\t\t\t\t\t\n", r.Name, r.LeftOut)
			continue
		}
		r.Midnight.printSpans(out, r.Name)
	}
	fmt.Fprintln(out, "\nrow\tCPU ratio (least-greatest)\twanted\tp50 ratio\twanted\tp99 ratio\tfailed\t")
	for _, r := range rows {
		if m := r.Midnight; r.LeftOut == "" {
			fmt.Fprintf(out, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t\n", r.Name,
				m.ratio((*span).cpu), bound("<=", m.MostCPU), m.ratio((*span).p50), bound("<=", m.MostP50), m.ratio((*span).p99), r.Failed)
		}
	}
	return out.Flush()
}

func (m *midnight) printSpans(out io.Writer, name string) {
	bounds := []int{-m.Before, 0, m.After, 2 * m.After}
	for i := range len(night{}) {
		fmt.Fprintf(out, "%s\t%d to %d\t", name, bounds[i], bounds[i+1])
		for _, figure := range []func(*span) float64{(*span).rate, (*span).cpu, (*span).p50, (*span).p99} {
			fmt.Fprintf(out, "%.0f\t", medianOf(m.Rounds, func(n *night) float64 { return figure(&n[i]) }))
		}
		var failed int64
		for _, n := range m.Rounds {
			failed += n[i].Failed
		}
		fmt.Fprintf(out, "%d\t\n", failed)
	}
}

// ratio divides a figure of the first span after midnight by that of the span before. It returns the rounds' median and range.
func (m *midnight) ratio(figure func(*span) float64) string {
	ratios := figuresOf(m.Rounds, func(n *night) float64 { return figure(&n[1]) / figure(&n[0]) })
	return fmt.Sprintf("%.2f (%.2f-%.2f)", median(ratios), slices.Min(ratios), slices.Max(ratios))
}
