package accuracy

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"sluice/bench/internal/report"
)

// WriteHTML writes the report as one page: the tables of WriteText, and for each pattern what was admitted in each window.
func (r *Report) WriteHTML(w io.Writer) error {
	p := &report.Page{Title: "Sluice bench accuracy", Remarks: r.remarks()}
	p.AddProvenance(&r.Provenance, len(r.Targets))
	p.AddFact("targets", "%s", strings.Join(r.Targets, " "))
	p.AddFact("load", "%s, %d requests in flight, seed %d", r.Algorithm, r.Concurrency, r.Seed)
	p.AddFact("result", "%s", cmp.Or(r.verdict(), "nothing was measured"))
	for i := 0; i < len(r.Results); {
		pattern := r.Results[i].Pattern
		t := report.Table{Title: pattern, Caption: describe(pattern), Head: []string{
			"limit", "window", "asked", "admitted", "over %", "wasted %", "waited %", "refused w/o message %", "admitted p50", "p99", "refused p50", "p99", "503", "failed",
		}}
		bars := report.Chart{Title: "Admitted in each window: " + pattern, XLabel: "windows in which somebody asked", YLabel: "% of the limit"}
		longest := 1
		for ; i < len(r.Results) && r.Results[i].Pattern == pattern; i++ {
			s := &r.Results[i]
			var row strings.Builder
			s.writeRow(&row)
			t.Rows = append(t.Rows, strings.Split(strings.TrimRight(row.String(), "\t\n"), "\t"))
			if s.Burst > 0 {
				continue // a token bucket has no windows
			}
			l := report.Line{Name: fmt.Sprintf("limit %d", s.Limit)}
			for j, window := range s.Windows {
				l.Points = append(l.Points, [2]float64{float64(j + 1), 100 * float64(window.Admitted) / float64(s.Limit)})
			}
			longest = max(longest, len(l.Points))
			bars.Lines = append(bars.Lines, l)
		}
		p.Tables = append(p.Tables, t)
		if len(bars.Lines) == 0 {
			continue
		}
		bars.Lines = append(bars.Lines, report.Line{Name: "all of a limit", Dashed: true, Points: [][2]float64{{0, 100}, {float64(longest), 100}}})
		p.AddChart(bars)
	}
	return p.Write(w)
}
