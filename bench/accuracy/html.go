package accuracy

import (
	"io"
	"strings"

	"sluice/bench/report"
)

// WriteHTML writes the report as one page.
func (r *Report) WriteHTML(w io.Writer) error {
	p := &report.Page{Title: "Sluice bench accuracy", Answer: r.answer(), Remarks: r.remarks(), Bars: &report.Bars{
		Title:   "The most that a client got with each pattern",
		Caption: "As a percentage of what its limit allows. No bar may cross the dashed line.",
	}}
	p.AddProvenance(&r.Provenance, len(r.Targets))
	p.AddFact("targets", "%s", strings.Join(r.Targets, " "))
	p.AddFact("load", "%s, %d requests in flight, seed %d", r.Algorithm, r.Concurrency, r.Seed)
	results := report.Table{
		Title: "Measurements",
		Caption: `"Asked" and "admitted" may span several windows. ` +
			`"Over" is the worst excess over the limit. "Wasted" is the part of the limit that a client did not get although it kept asking. ` +
			`"Waited" and "refused w/o message" tell whether a node had to ask another; they need limits.debug_header.`,
		Head: []string{
			"pattern", "limit", "window", "asked", "admitted", "over %", "wasted %", "waited %", "refused w/o message %",
			"admitted p50", "p99", "refused p50", "p99", "503", "failed",
		},
	}
	patterns := report.Table{Title: "Patterns"}
	for i := 0; i < len(r.Results); {
		bar := report.Bar{Name: r.Results[i].Pattern}
		for ; i < len(r.Results) && r.Results[i].Pattern == bar.Name; i++ {
			s := &r.Results[i]
			var row strings.Builder
			s.writeRow(&row)
			results.Rows = append(results.Rows, strings.Split(bar.Name+"\t"+strings.TrimRight(row.String(), "\t\n"), "\t"))
			bar.Percent, bar.Failed = max(bar.Percent, s.usedPercent()), bar.Failed || s.Over()
		}
		bar.Label = report.Digits(bar.Percent) + " %"
		p.Bars.Rows = append(p.Bars.Rows, bar)
		patterns.Rows = append(patterns.Rows, []string{bar.Name, describe(bar.Name)})
	}
	p.Tables = []report.Table{results, patterns}
	return p.Write(w)
}

// usedPercent returns the admissions of the fullest window in per cent of the limit. For a token bucket, it compares all
// admissions with the burst and the refill.
func (r *Result) usedPercent() float64 {
	switch {
	case r.OverUnits > 0:
		return 100 + r.OverPercent
	case r.Burst > 0:
		return 100 * float64(r.Admitted) / (float64(r.Burst) + r.Seconds*float64(r.Limit)/float64(r.Window))
	}
	fullest := 0
	for _, w := range r.Windows {
		fullest = max(fullest, w.Admitted)
	}
	// An admission at a window's edge may be listed in its neighbor. Only OverUnits proves an excess.
	return min(100*float64(fullest)/float64(r.Limit), 100)
}
