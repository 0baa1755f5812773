package load

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// Answered returns a sentence without its end: "3 nodes handled 1,000 checks a second, 99 % within 2 ms". nodes may be 0.
func Answered(nodes int, scenario, rate string, p99Micros float64) string {
	who := "The target"
	if nodes > 0 {
		who = report.Plural(nodes, "node")
	}
	s, _ := findScenario(scenario)
	return fmt.Sprintf("%s handled %s %s a second, 99 %% within %s", who, rate, cmp.Or(s.unit, "requests"), report.Millis(p99Micros))
}

// answer returns the result in one sentence.
func (r *Report) answer() string {
	nodes := r.Provenance.Cluster.Seen
	switch m := r.Max; {
	case r.Err() != nil:
		return report.Sentence(r.Err().Error())
	case len(r.Steps) == 0:
		return report.NothingMeasured
	case m != nil && m.Rate == 0:
		return fmt.Sprintf("At no rate did 99 %% of the responses arrive within %s (%s).", report.Millis(m.BoundMicros), cmp.Or(m.Client, m.Why))
	case m != nil && (m.Client != "" || m.FailedRate == 0):
		return Answered(nodes, r.Scenario, report.Rate(m.Rate), m.BoundMicros) + ", and the bench could not send more."
	case m != nil:
		return Answered(nodes, r.Scenario, "up to "+report.Rate(m.Rate), m.BoundMicros) + "."
	}
	highest := slices.MaxFunc(GroupRounds(r), func(a, b []*Step) int { return cmp.Compare(a[0].Rate, b[0].Rate) })
	var rates, p99s []float64
	var refused, requests float64
	for _, s := range highest {
		rates, p99s = append(rates, s.Throughput), append(p99s, s.typical().P99Micros)
		refused, requests = refused+float64(s.Refused), requests+float64(s.Requests)
	}
	text := Answered(nodes, r.Scenario, report.Rate(stats.SpreadOf(rates).Median), stats.SpreadOf(p99s).Median)
	if b := r.Beside; b != nil {
		text += fmt.Sprintf(" (%s alongside %s)", report.Millis(b.BesideP99), b.Scenario)
	}
	if refused > DecisiveShare*requests {
		text += fmt.Sprintf(", and refused %.0f %% of them", 100*refused/requests)
	}
	return text + r.goalText() + "."
}

func (r *Report) goalText() string {
	if r.GoalMicros == 0 {
		return ""
	}
	goal := time.Duration(r.GoalMicros * 1e3)
	switch verdict, _ := r.Within(goal); verdict {
	case stats.Exceeded:
		return "; the run missed the goal of " + boundText(goal)
	case stats.Unclear:
		return "; the rounds differ too much to judge the goal of " + boundText(goal)
	}
	return "; the run met the goal of " + boundText(goal)
}
