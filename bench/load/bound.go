package load

import (
	"fmt"
	"time"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// boundText writes a bound as it is usually given.
func boundText(d time.Duration) string {
	if d < time.Millisecond {
		return report.Digits(float64(d.Nanoseconds())/1e3) + " µs"
	}
	return report.Millis(float64(d.Nanoseconds()) / 1e3)
}

// Within compares the p99 of each rate with a bound. A single round is compared directly. With several rounds, the excess must be
// statistically significant. text describes the rates that miss the bound; it is "" if all keep it.
func (r *Report) Within(bound time.Duration) (v stats.Verdict, text string) {
	v = stats.Kept
	for _, rounds := range GroupRounds(r) {
		var shares, p99s []float64
		var failed, requests int64
		for _, s := range rounds {
			failed, requests = failed+s.Failed, requests+s.Requests
			if q := s.typical(); q.Count > 0 {
				shares, p99s = append(shares, q.P99Micros*1e3/float64(bound)), append(p99s, q.P99Micros)
			}
		}
		found := stats.Judge(shares)
		if len(shares) == 1 && shares[0] > 1 {
			found = stats.Exceeded
		}
		failing := 100*failed > requests // then 99 of 100 requests were not served in any time
		if !failing && (found == stats.Kept || len(shares) == 0) {
			continue
		}
		if text != "" {
			text += "; "
		}
		if failing {
			v = stats.Exceeded
			text += fmt.Sprintf("%s of %s requests failed, so no p99 is kept", report.Count(failed), report.Count(requests))
			continue
		}
		if found == stats.Exceeded {
			v = stats.Exceeded
			text += fmt.Sprintf("p99 %s is above %s", report.Millis(stats.SpreadOf(p99s).Median), boundText(bound))
			continue
		}
		if v == stats.Kept {
			v = stats.Unclear
		}
		text += fmt.Sprintf("unclear whether the p99 is above %s: %s in the median, and the rounds differ too much; measure more of them", boundText(bound), report.Millis(stats.SpreadOf(p99s).Median))
	}
	return v, text
}

// GroupRounds groups the steps that differ in nothing but their round, in the order in which they appear.
func GroupRounds(r *Report) (groups [][]*Step) {
	type kind struct {
		rate   float64
		beside string
	}
	place := make(map[kind]int)
	for i := range r.Steps {
		s := &r.Steps[i]
		k := kind{rate: s.Rate}
		if s.Beside != nil {
			k.beside = s.Beside.Name
		}
		at, known := place[k]
		if !known {
			at = len(groups)
			place[k], groups = at, append(groups, nil)
		}
		groups[at] = append(groups[at], s)
	}
	return groups
}
