package load

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"sluice/bench/report"
)

// maxCurves is how many steps a plot of curves shows.
const maxCurves = report.MaxLines - 1

// WriteHTML writes the report as one page with plots.
func (r *Report) WriteHTML(w io.Writer) error { return NewPage(r).Write(w) }

// NewPage returns the report as a page, to which the caller may add tables.
func NewPage(r *Report) *report.Page {
	p := &report.Page{Title: "Sluice bench run: " + r.Scenario, Answer: r.answer(), Remarks: r.Remarks()}
	p.AddProvenance(&r.Provenance, len(r.Targets))
	p.AddFact("targets", "%s", strings.Join(r.Targets, " "))
	if len(r.Mix) > 1 {
		var parts []string
		for _, s := range r.Mix {
			parts = append(parts, fmt.Sprintf("%s × %d", s.Scenario, s.Weight))
		}
		p.AddFact("mix", "%s", strings.Join(parts, ", "))
	}
	p.AddFact("load", "%s loop, %s connections to each target, %s, seed %d", r.Loop, report.Count(int64(r.Concurrency)), DescribeCallers(r), r.Seed)
	if r.Max != nil {
		var b strings.Builder
		r.Max.writeText(&b)
		p.AddFact("highest rate", "%s", strings.TrimSpace(b.String()))
	}
	p.Tables = append(p.Tables, r.stepTable())
	if t := r.errorTable(); len(t.Rows) > 0 {
		p.Tables = append(p.Tables, t)
	}
	if r.Max != nil || r.Beside == nil && len(GroupRounds(r)) > 1 {
		p.AddChart(r.rateChart())
	}
	r.plots(p)
	return p
}

func (r *Report) stepTable() report.Table {
	return report.Table{
		Title: "Steps", Caption: stepCaption,
		Head: r.stepHead(), Rows: r.stepRows(),
	}
}

func (r *Report) errorTable() report.Table {
	t := report.Table{Title: "Failures by kind", Head: []string{"step", "target", "kind", "requests", "the first"}}
	for i := range r.Steps {
		for _, n := range r.Steps[i].Nodes {
			for _, e := range n.Errors {
				t.Rows = append(t.Rows, []string{r.stepName(i), n.Name, e.Kind, report.Count(e.Count), e.Example})
			}
		}
	}
	return t
}

// rateChart shows the p99 of each step against its rate.
func (r *Report) rateChart() report.Chart {
	goal := r.GoalMicros
	if r.Max != nil {
		goal = r.Max.BoundMicros
	}
	met, missed := report.Line{Name: "a step", Dots: true}, report.Line{Name: "a step that missed the goal", Dots: true}
	highest := 0.0
	for i := range r.Steps {
		s, line := &r.Steps[i], &met
		if goal > 0 && fails(s, goal) != "" {
			line = &missed
		}
		line.Points = append(line.Points, [2]float64{s.Rate, s.typical().P99Micros / 1e3})
		highest = max(highest, s.Rate)
	}
	return report.Chart{
		Title: "Latency at each rate", XLabel: "requests a second", YLabel: "99th percentile in milliseconds", Y: report.Logarithmic,
		Lines: []report.Line{met, missed, goalLine(goal, 1.05*highest)},
	}
}

// goalLine marks a latency goal from 0 to end. It is empty without a goal.
func goalLine(micros, end float64) report.Line {
	if micros == 0 {
		return report.Line{}
	}
	return report.Line{Name: "goal: 99 % within " + report.Millis(micros), Dashed: true, Points: [][2]float64{{0, micros / 1e3}, {end, micros / 1e3}}}
}

func (r *Report) plots(p *report.Page) {
	curves := report.Chart{Title: "Latency by percentile", XLabel: "percentile", YLabel: "milliseconds", X: report.Percentile, Y: report.Logarithmic}
	every := (len(r.Steps) + maxCurves - 1) / maxCurves
	for i := range r.Steps {
		if i%every != 0 {
			continue
		}
		l := report.Line{Name: r.stepName(i)}
		for _, q := range r.Steps[i].Percentiles {
			l.Points = append(l.Points, [2]float64{q.Percentile, q.LatencyMicros / 1e3})
		}
		curves.Lines = append(curves.Lines, l)
	}
	if every > 1 {
		curves.Title += fmt.Sprintf(" (one of %d steps)", every)
	}
	curves.Lines = append(curves.Lines, goalLine(r.GoalMicros, 99))

	const seconds = "seconds, steps one after the other"
	answers := report.Line{Name: "answers/s"}
	admitted, refused, failed := report.Line{Name: "admitted/s"}, report.Line{Name: "refused/s"}, report.Line{Name: "failed/s"}
	asked, limit := report.Line{Name: "rate of sending", Dashed: true}, report.Line{Name: "limit", Dashed: true}
	p50, p99 := report.Line{Name: "p50"}, report.Line{Name: "p99"}
	offset := 0.0
	for i := range r.Steps {
		s := &r.Steps[i]
		for _, at := range s.Series {
			if at.Length <= 0 {
				continue
			}
			x := offset + at.Seconds
			point := func(l *report.Line, v float64) { l.Points = append(l.Points, [2]float64{x, v}) }
			point(&answers, at.Throughput())
			point(&admitted, float64(at.Admitted)/at.Length)
			point(&refused, float64(at.Refused)/at.Length)
			point(&failed, float64(at.Failed)/at.Length)
			point(&p50, at.P50Micros/1e3)
			point(&p99, at.P99Micros/1e3)
			if s.Rate > 0 {
				point(&asked, s.Rate)
			}
			if s.AdmissibleRate != nil {
				point(&limit, *s.AdmissibleRate)
			}
		}
		offset += s.Seconds
	}
	throughput := report.Chart{Title: "Throughput and failures", XLabel: seconds, YLabel: "a second", Lines: []report.Line{answers, refused, failed}}
	if len(asked.Points) > 0 {
		throughput.Lines = append(throughput.Lines, asked)
	}
	first, second := curves, throughput
	if r.Err() != nil { // the throughput shows what went wrong
		first, second = second, first
	}
	p.AddChart(first)
	p.AddChart(second)
	p.AddChart(report.Chart{Title: "Latency over time", XLabel: seconds, YLabel: "milliseconds", Y: report.Logarithmic, Lines: []report.Line{p50, p99}})
	if len(limit.Points) > 0 && top(refused) > 0 {
		against := report.Chart{Title: "Admitted against the limit", XLabel: seconds, YLabel: "a second", Lines: []report.Line{admitted, limit}}
		// A limit far above what is sent would flatten the other line.
		if top(limit) > 20*top(admitted) || top(admitted) > 20*top(limit) {
			against.Y = report.Logarithmic
		}
		p.AddChart(against)
	}
}

func top(l report.Line) float64 {
	if len(l.Points) == 0 {
		return 0
	}
	return slices.MaxFunc(l.Points, func(a, b [2]float64) int {
		switch {
		case a[1] < b[1]:
			return -1
		case a[1] > b[1]:
			return 1
		}
		return 0
	})[1]
}
