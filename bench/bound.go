package bench

import (
	"fmt"
	"time"
)

// Verdict is the conclusion from measured figures about a bound or a change.
type Verdict string

// Verdicts. A bound is Exceeded only if the rounds exclude chance.
const (
	Kept     Verdict = "kept"
	Unclear  Verdict = "unclear"
	Exceeded Verdict = "exceeded"
)

// against judges how many times its bound a figure was, round by round.
func against(shares []float64) Verdict {
	if len(shares) == 0 {
		return Unclear
	}
	if len(shares) == 1 {
		if shares[0] > 1 {
			return Unclear
		}
		return Kept
	}
	switch mean, low, _ := meanOf(shares); {
	case low > 1:
		return Exceeded
	case mean > 1:
		return Unclear
	}
	return Kept
}

// boundText writes a bound as it is usually given.
func boundText(d time.Duration) string {
	if d < time.Millisecond {
		return digitsOf(float64(d.Nanoseconds())/1e3) + " µs"
	}
	return millisText(float64(d.Nanoseconds()) / 1e3)
}

// Within compares the p99 of each rate with a bound. A single round is compared directly. With several rounds, the excess must be
// statistically significant. text describes the rates that miss the bound; it is "" if all keep it.
func (r *LoadReport) Within(bound time.Duration) (v Verdict, text string) {
	v = Kept
	for _, rounds := range r.byKind() {
		var shares, p99s []float64
		var failed, requests int64
		for _, s := range rounds {
			failed, requests = failed+s.Failed, requests+s.Requests
			if q := s.typical(); q.Count > 0 {
				shares, p99s = append(shares, q.P99Micros*1e3/float64(bound)), append(p99s, q.P99Micros)
			}
		}
		found := against(shares)
		if len(shares) == 1 && shares[0] > 1 {
			found = Exceeded
		}
		failing := 100*failed > requests // then 99 of 100 requests were not served in any time
		if !failing && (found == Kept || len(shares) == 0) {
			continue
		}
		if text != "" {
			text += "; "
		}
		if failing {
			v = Exceeded
			text += fmt.Sprintf("%s of %s requests failed, so no p99 is kept", count(failed), count(requests))
			continue
		}
		if found == Exceeded {
			v = Exceeded
			text += fmt.Sprintf("p99 %s is above %s", millisText(spreadOf(p99s).Median), boundText(bound))
			continue
		}
		if v == Kept {
			v = Unclear
		}
		text += fmt.Sprintf("unclear whether the p99 is above %s: %s in the median, and the rounds differ too much; measure more of them", boundText(bound), millisText(spreadOf(p99s).Median))
	}
	return v, text
}

// byKind groups the steps that differ in nothing but their round, in the order in which they appear.
func (r *LoadReport) byKind() (groups [][]*Step) {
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
