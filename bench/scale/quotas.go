package scale

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Quotas measures what a monthly quota for each key adds to a rate. One cluster has both limits, and its reference has only the rate.
type Quotas struct {
	Setup
	Keys        int // that are used for the first time
	Nodes       int
	Connections int
	Duration    time.Duration // of one load with the busy key
}

// QuotasReport is the result of [Quotas].
type QuotasReport struct {
	Header
	Keys        int `json:"keys"`
	Nodes       int `json:"nodes"`
	Connections int `json:"concurrency"`
	// Busy and Reference are the rounds of one key, with and without the quota. Ratio divides their processor times.
	Busy      []Sample     `json:"busy"`
	Reference []Sample     `json:"reference"`
	Ratio     stats.Spread `json:"cpu_ratio"`
	// Waited is the fraction of the busy key's requests that waited for a draw.
	Waited float64 `json:"waited"`
	// FirstUse and FirstReference are the first request of every key, with and without the quota.
	FirstUse       Sample `json:"first_use"`
	FirstReference Sample `json:"first_use_reference"`
	Memory         Memory `json:"memory"` // after FirstUse
}

const (
	monthlyQuota = `SLUICE_LIMITS__POLICIES=[{ name = "month", by = ["key"], limit = 1000000000, window = "month" }]`
	waitsMetric  = "sluice_quota_waits_total"
)

// Run measures the busy key, and then the first uses.
func (q *Quotas) Run(ctx context.Context) (*QuotasReport, error) {
	if err := q.check(func(wrong func(string, ...any)) {
		option.CheckRange(wrong, "keys", q.Keys, 1, maxKeys)
		option.CheckRange(wrong, "nodes", q.Nodes, 1, maxNodes)
		checkLoad(wrong, q.Connections, q.Duration)
	}); err != nil {
		return nil, err
	}
	r := &QuotasReport{Header: q.header(ctx, "quotas"), Keys: q.Keys, Nodes: q.Nodes, Connections: q.Connections}
	var clusters [2]*cluster
	for i, settings := range [][]string{{monthlyQuota}, nil} {
		q.tell("starting a cluster with %s keys", count(q.Keys))
		c, err := q.startCluster(ctx, q.Nodes, q.Keys+1, settings...)
		if err != nil {
			return nil, err
		}
		defer c.close()
		if clusters[i], err = c, c.ImportKeys(ctx, q.Keys+1); err != nil {
			return nil, err
		}
		if err := c.AwaitIdle(ctx); err != nil {
			return nil, err
		}
	}
	err := q.measureBusy(ctx, r, clusters)
	if err == nil {
		r.FirstReference, err = q.measureFirstUse(ctx, r, clusters[1])
		clusters[1].Stop()
	}
	if err == nil {
		r.FirstUse, err = q.measureFirstUse(ctx, r, clusters[0])
	}
	if err != nil {
		return nil, err
	}
	r.Memory = clusters[0].memory()
	return r, r.err()
}

func (q *Quotas) loop(c *cluster) *local.Loop {
	return &local.Loop{Targets: c.URLs, Connections: q.Connections, Request: local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey)}
}

// measureBusy loads both clusters in turn with key 0. An additional first round warms them up; its waits count too.
func (q *Quotas) measureBusy(ctx context.Context, r *QuotasReport, clusters [2]*cluster) error {
	var requests int64
	for round := range q.Rounds + 1 {
		var samples [2]Sample
		for turn := range clusters {
			i := (round + turn) % 2
			var err error
			samples[i], err = r.measure(clusters[i].Pids, func() (local.Result, error) { return q.loop(clusters[i]).Random(ctx, 1, false, q.Duration) })
			if err != nil {
				return err
			}
		}
		if requests += samples[0].Requests; round > 0 {
			r.Busy, r.Reference = append(r.Busy, samples[0]), append(r.Reference, samples[1])
			q.tell("round %d of %d: %s µs with the quota, %s without", round, q.Rounds, report.Digits(samples[0].CPU), report.Digits(samples[1].CPU))
		}
	}
	waits, err := clusters[0].Counter(ctx, waitsMetric)
	r.Ratio, r.Waited = ratio(r.Busy, r.Reference, cpuOf), waits/float64(max(requests, 1))
	return err
}

func (q *Quotas) measureFirstUse(ctx context.Context, r *QuotasReport, c *cluster) (Sample, error) {
	q.tell("using %s keys for the first time", count(q.Keys))
	return r.measure(c.Pids, func() (local.Result, error) { return q.loop(c).Once(ctx, 1, q.Keys+1) })
}

func (r *QuotasReport) table() report.Table {
	row := func(name string, samples ...Sample) []string {
		var failed int64
		for _, s := range samples {
			failed += s.Failed
		}
		return []string{
			name, report.Rate(spread(samples, rateOf).Median), report.MillisNumber(spread(samples, p99Of).Median),
			report.Digits(spread(samples, cpuOf).Median), report.Count(failed),
		}
	}
	first := "first use of " + count(r.Keys) + " keys"
	return report.Table{
		Title: "A monthly quota compared with a rate alone, on " + report.Plural(r.Nodes, "node"),
		Head:  []string{"load", "requests/s", "p99 ms", "CPU µs", "failed"},
		Rows: [][]string{
			row("one busy key, rate", r.Reference...), row("one busy key, rate and quota", r.Busy...),
			row(first+", rate", r.FirstReference), row(first+", rate and quota", r.FirstUse),
		},
		Caption: fmt.Sprintf("With the quota, the busy key takes %s times the CPU time, and %.3f %% of its requests wait for the Raft log. "+
			"Its figures are medians of the rounds. There are %d connections. After the first uses, a node has %s MiB of private memory.",
			stats.FormatSpread(r.Ratio), 100*r.Waited, r.Connections, mebibytes(r.Memory.Private)),
	}
}

// WriteText writes the report as a table.
func (r *QuotasReport) WriteText(w io.Writer) error { return r.writeText(w, r.answer(), r.table()) }

// WriteJSON writes the report with all rounds.
func (r *QuotasReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page with a plot.
func (r *QuotasReport) WriteHTML(w io.Writer) error {
	cpu := report.Chart{Title: "CPU time of the busy key by round", XLabel: "round", YLabel: "µs a request"}
	for i := range r.Busy {
		addPoint(&cpu, "rate and quota", false, float64(i+1), r.Busy[i].CPU)
		addPoint(&cpu, "rate", true, float64(i+1), r.Reference[i].CPU)
	}
	return r.writeHTML(w, "Sluice: a quota in addition to a rate", r.answer(), []report.Table{r.table()}, cpu)
}
