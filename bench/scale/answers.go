package scale

import (
	"cmp"
	"fmt"
	"slices"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// This file has the sentence with which each report begins.

func (r *KeysReport) answer() string {
	if len(r.Rows) == 0 {
		return report.NothingMeasured
	}
	row := slices.MaxFunc(r.Rows, func(a, b KeysRow) int { return cmp.Or(a.Size-b.Size, a.Nodes-b.Nodes) })
	return fmt.Sprintf("With %s %s in use (%s), a check took %s µs of CPU time, %.2f times as much as with %d.",
		count(row.Size), r.Credential, row.name(), report.Digits(spread(row.Rounds, cpuOf).Median), row.Ratio.Median, referenceSize)
}

func (r *LimitsReport) answer() string {
	if len(r.Rows) == 0 {
		return report.NothingMeasured
	}
	row := r.Rows[len(r.Rows)-1]
	_, steady := row.parts()
	text := fmt.Sprintf("With the limit %q for each of %s owners, a check took %s µs of CPU time",
		row.Limit, count(row.Size), report.Digits(spread(steady, cpuOf).Median))
	if first := r.Rows[0].Limit; first != row.Limit {
		text += fmt.Sprintf(", %.2f times as much as with %q", row.SteadyRatio.Median, first)
	}
	return text + "."
}

func (r *GatewayReport) answer() string {
	n := len(r.Paths)
	if n < 2 || len(r.Paths[n-1].Rounds) == 0 {
		return report.NothingMeasured
	}
	own, other := r.Paths[n-1], r.Paths[n-2]
	if other.Name == "direct" {
		other.Name = "the upstream handled directly"
	}
	return fmt.Sprintf("The gateway forwarded %s requests a second, %.2f times as many as %s.",
		report.Rate(spread(own.Rounds, rateOf).Median), other.Ratio.Median, other.Name)
}

func (r *QuotasReport) answer() string {
	if len(r.Busy) == 0 {
		return report.NothingMeasured
	}
	return fmt.Sprintf("With a monthly quota, a busy key's check took %.2f times as much CPU time as with a rate alone.", r.Ratio.Median)
}

func (r *StartReport) answer() string {
	if len(r.Rows) == 0 {
		return report.NothingMeasured
	}
	row := r.Rows[len(r.Rows)-1]
	return fmt.Sprintf("With %s keys, %s started in %s s, and a node then used %s MiB of private memory.",
		count(row.Size), report.Plural(r.Nodes, "node"), report.Seconds(stats.SpreadOf(row.Seconds).Median), mebibytes(row.Memory.Private))
}
