package scale

import (
	"fmt"
	"io"
	"strconv"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// KeysReport is the result of [Keys].
type KeysReport struct {
	Header
	Credential    string     `json:"credential"`
	Organizations int        `json:"organizations"`
	Connections   int        `json:"concurrency"`
	Seconds       float64    `json:"seconds"` // of one load
	Rows          []KeysRow  `json:"rows"`
	FirstUses     []FirstUse `json:"first_uses"`
}

// KeysRow is one combination of the options of [Keys].
type KeysRow struct {
	Nodes        int    `json:"nodes"`
	Size         int    `json:"in_use"`
	Distribution string `json:"distribution"`
	Revoke       string `json:"revoke"`
	Revocations  int    `json:"revocations_per_second"`
	// Rounds, Reference and Memory have one element for each round. Memory is read when the load ends.
	Rounds    []Sample `json:"rounds"`
	Reference []Sample `json:"reference"`
	Memory    []Memory `json:"memory"`
	Peak      Memory   `json:"peak"`
	// Ratio divides a request's processor time by that of the reference. RatioToQuiet divides it by that of the row without
	// revocations.
	Ratio        stats.Spread `json:"ratio"`
	RatioToQuiet stats.Spread `json:"ratio_to_quiet,omitzero"`
}

// FirstUse is the load that uses each new credential once on every node.
type FirstUse struct {
	Nodes int `json:"nodes"`
	Size  int `json:"in_use"`
	New   int `json:"new"`
	Sample
}

// revoked describes the revocations beside the load.
func (r *KeysRow) revoked() string {
	if r.Revoke == none {
		return none
	}
	return fmt.Sprintf("%s at %d/s", r.Revoke, r.Revocations)
}

// name describes the row without its size.
func (r *KeysRow) name() string {
	name := report.Plural(r.Nodes, "node") + ", " + r.Distribution
	if r.Revoke != none {
		name += ", revoking " + r.revoked()
	}
	return name
}

// meanCPU returns the processor time of all rounds divided by their requests. Unlike a median, it includes rare bursts of work.
func (r *KeysRow) meanCPU() float64 {
	var micros, requests float64
	for _, s := range r.Rounds {
		micros, requests = micros+s.CPU*float64(s.Requests), requests+float64(s.Requests)
	}
	return micros / max(requests, 1)
}

// private returns the median of the rounds' private memory, in bytes.
func (r *KeysRow) private() int64 {
	var values []float64
	for _, m := range r.Memory {
		values = append(values, float64(m.Private))
	}
	return int64(stats.SpreadOf(values).Median)
}

func (r *KeysReport) tables() []report.Table {
	checks := report.Table{
		Title: "Checks",
		Head: []string{
			"nodes", r.Credential, "distribution", "revoked", "CPU µs", "mean", "reference", "÷ reference", "÷ none revoked", "requests/s", "p99 ms",
			"private MiB", "peak", "resident peak",
		},
		Caption: fmt.Sprintf("Figures are medians of rounds of %v s with %d connections; ratios also show the minimum and maximum. "+
			"The CPU column is the CPU time of all nodes for one request, and its mean includes rare bursts of background work. "+
			"The reference is a cluster with %d %s in use. Memory is that of the node that uses most.", r.Seconds, r.Connections, referenceSize, r.Credential),
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		checks.Rows = append(checks.Rows, []string{
			strconv.Itoa(row.Nodes), count(row.Size), row.Distribution, row.revoked(), report.Digits(spread(row.Rounds, cpuOf).Median), report.Digits(row.meanCPU()),
			report.Digits(spread(row.Reference, cpuOf).Median), stats.FormatSpread(row.Ratio), stats.FormatSpread(row.RatioToQuiet),
			report.Rate(spread(row.Rounds, rateOf).Median), report.MillisNumber(spread(row.Rounds, p99Of).Median),
			mebibytes(row.private()), mebibytes(row.Peak.Private), mebibytes(row.Peak.Resident),
		})
	}
	first := report.Table{
		Title:   "First use",
		Head:    []string{"nodes", r.Credential, "new", "CPU µs", "requests/s", "p99 ms"},
		Caption: "Before the rounds, each new credential is used once on every node. With few credentials this is too short to be measured well.",
	}
	for _, use := range r.FirstUses {
		first.Rows = append(first.Rows, []string{
			strconv.Itoa(use.Nodes), count(use.Size), count(use.New), report.Digits(use.CPU), report.Rate(use.Rate), report.MillisNumber(use.P99),
		})
	}
	return []report.Table{checks, first}
}

// WriteText writes the report as tables.
func (r *KeysReport) WriteText(w io.Writer) error { return r.writeText(w, r.answer(), r.tables()...) }

// WriteJSON writes the report with all rounds.
func (r *KeysReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteHTML writes the report as one page with plots.
func (r *KeysReport) WriteHTML(w io.Writer) error {
	var charts []report.Chart
	for _, figure := range []struct {
		title, unit string
		of          func(*KeysRow) float64
	}{
		{"CPU time of a check", "µs, all nodes", func(row *KeysRow) float64 { return spread(row.Rounds, cpuOf).Median }},
		{"CPU time, divided by the reference", "ratio", func(row *KeysRow) float64 { return row.Ratio.Median }},
		{"99th percentile of latency", "ms", func(row *KeysRow) float64 { return spread(row.Rounds, p99Of).Median / 1e3 }},
		{"Private memory of a node", "MiB", func(row *KeysRow) float64 { return float64(row.private() >> 20) }},
	} {
		chart := report.Chart{Title: figure.title, XLabel: r.Credential + " in use", YLabel: figure.unit, X: report.Logarithmic}
		for i := range r.Rows {
			row := &r.Rows[i]
			addPoint(&chart, row.name(), row.Revoke != none, float64(row.Size), figure.of(row))
		}
		charts = append(charts, chart)
	}
	return r.writeHTML(w, "Sluice: checks against the number of "+r.Credential+" in use", r.answer(), r.tables(), charts...)
}
