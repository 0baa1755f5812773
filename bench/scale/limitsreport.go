package scale

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// LimitsReport is the result of [Limits].
type LimitsReport struct {
	Header
	Organizations int `json:"organizations"`
	Connections   int `json:"concurrency"`
	// Seconds is the length of one run's load. It begins with the first part, and ends with the steady part.
	Seconds       float64     `json:"seconds"`
	FirstSeconds  float64     `json:"first_seconds"`
	SteadySeconds float64     `json:"steady_seconds"`
	Rows          []LimitsRow `json:"rows"`
}

// LimitsRow is one combination of the options of [Limits].
type LimitsRow struct {
	Nodes        int         `json:"nodes"`
	Size         int         `json:"in_use"`
	Distribution string      `json:"distribution"`
	Limit        string      `json:"limit"`
	Rounds       []LimitsRun `json:"rounds"`
	// FirstRatio and SteadyRatio divide a check's processor time by that of the first case's steady part in the same round.
	FirstRatio  stats.Spread `json:"first_ratio"`
	SteadyRatio stats.Spread `json:"steady_ratio"`
}

// LimitsRun is the load of one cluster.
type LimitsRun struct {
	First  Sample `json:"first"`
	Steady Sample `json:"steady"`
	// Refused and Failed count the whole load.
	Refused  int64     `json:"refused"`
	Failed   int64     `json:"failed"`
	Timeline []float64 `json:"timeline"` // the throughput in each second
	// Dip divides the throughput of the steady part's slowest 10 seconds by the median. It is 0 if that part is shorter.
	Dip  float64 `json:"worst_to_median"`
	Peak Memory  `json:"peak"`
	// AtLeader and AtFollower are the median latency of an owner's first request on the idle cluster. One node has no follower.
	AtLeader   float64 `json:"first_request_at_leader_us"`
	AtFollower float64 `json:"first_request_at_follower_us,omitempty"`
}

func (r *LimitsRow) name() string {
	return fmt.Sprintf("%s, %s owners, %s, %s", report.Plural(r.Nodes, "node"), count(r.Size), r.Distribution, r.Limit)
}

// parts returns the first and the steady part of each round.
func (r *LimitsRow) parts() (first, steady []Sample) {
	for i := range r.Rounds {
		first, steady = append(first, r.Rounds[i].First), append(steady, r.Rounds[i].Steady)
	}
	return first, steady
}

// add compares rows with the first of them, and adds those that have a round.
func (r *LimitsReport) add(rows []LimitsRow) {
	_, reference := rows[0].parts()
	for _, row := range rows {
		if first, steady := row.parts(); len(first) > 0 {
			row.FirstRatio, row.SteadyRatio = ratio(first, reference, cpuOf), ratio(steady, reference, cpuOf)
			r.Rows = append(r.Rows, row)
		}
	}
}

func (r *LimitsReport) tables() []report.Table {
	names, costs := []string{"nodes", "owners", "distribution", "limit"}, []string{"CPU µs", "÷ first limit", "checks/s", "p99 ms"}
	steady := report.Table{
		Title: fmt.Sprintf("Steady load: the last %s s", report.Seconds(r.SteadySeconds)),
		Head:  slices.Concat(names, costs, []string{fmt.Sprintf("worst %d s ÷ median", dipSeconds)}),
		Caption: fmt.Sprintf("Figures are medians of the rounds, with %d connections; ratios also show the minimum and maximum. "+
			"The CPU column is the CPU time of all nodes for one check, whether it is admitted or refused.", r.Connections),
	}
	first := report.Table{
		Title:   fmt.Sprintf("The first %s s", report.Seconds(r.FirstSeconds)),
		Head:    slices.Concat(names, costs),
		Caption: "The nodes know all keys, but no owner has spent anything yet. The ratio is to the steady load of the first limit.",
	}
	whole := report.Table{
		Title: "Whole runs",
		Head:  slices.Concat(names, []string{"refused", "failed", "peak private MiB", "first request ms: leader", "follower"}),
		Caption: "Refused and failed checks are sums of all rounds. Memory is that of the node that uses most. " +
			"An owner's first request is measured on the idle cluster, before the load.",
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		var dips, atLeader, atFollower []float64
		var all LimitsRun
		for _, run := range row.Rounds {
			dips, atLeader, atFollower = append(dips, run.Dip), append(atLeader, run.AtLeader), append(atFollower, run.AtFollower)
			all.Refused, all.Failed, all.Peak = all.Refused+run.Refused, all.Failed+run.Failed, all.Peak.max(run.Peak)
		}
		name := []string{strconv.Itoa(row.Nodes), count(row.Size), row.Distribution, row.Limit}
		early, late := row.parts()
		steady.Rows = append(steady.Rows, slices.Concat(name, costCells(late, row.SteadyRatio), []string{stats.FormatSpread(stats.SpreadOf(dips))}))
		first.Rows = append(first.Rows, slices.Concat(name, costCells(early, row.FirstRatio)))
		whole.Rows = append(whole.Rows, slices.Concat(name, []string{
			report.Count(all.Refused), report.Count(all.Failed), mebibytes(all.Peak.Private), medianMillis(atLeader), medianMillis(atFollower),
		}))
	}
	return []report.Table{steady, first, whole}
}

func costCells(samples []Sample, ratio stats.Spread) []string {
	return []string{
		report.Digits(spread(samples, cpuOf).Median), stats.FormatSpread(ratio), report.Rate(spread(samples, rateOf).Median),
		report.MillisNumber(spread(samples, p99Of).Median),
	}
}

func medianMillis(micros []float64) string {
	if median := stats.SpreadOf(micros).Median; median > 0 {
		return report.MillisNumber(median)
	}
	return "–"
}

// WriteText writes the report as tables.
func (r *LimitsReport) WriteText(w io.Writer) error { return r.writeText(w, r.answer(), r.tables()...) }

// WriteJSON writes the report with all rounds.
func (r *LimitsReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page with a plot.
func (r *LimitsReport) WriteHTML(w io.Writer) error {
	chart := report.Chart{Title: "Throughput in the first round", XLabel: "seconds", YLabel: "checks a second"}
	for i := range r.Rows {
		for second, rate := range r.Rows[i].Rounds[0].Timeline {
			addPoint(&chart, r.Rows[i].name(), false, float64(second+1), rate)
		}
	}
	return r.writeHTML(w, "Sluice: checks under limits by owner", r.answer(), r.tables(), chart)
}
