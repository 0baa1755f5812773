package load

import (
	"strings"
	"testing"
	"time"

	"sluice/bench/stats"
)

func TestReport_Within(t *testing.T) {
	t.Parallel()
	report := func(p99s ...float64) *Report {
		r := new(Report)
		for i, p99 := range p99s {
			r.Steps = append(r.Steps, Step{Rate: 500, Round: i + 1, Figures: Figures{Admitted: 1, Latency: Quantiles{Count: 1, P99Micros: p99}}})
		}
		return r
	}
	for _, test := range []struct {
		p99s []float64
		want stats.Verdict
		text string
	}{
		{[]float64{400}, stats.Exceeded, "p99 0.4 ms is above 10 µs"}, {[]float64{9}, stats.Kept, ""}, {[]float64{400, 410, 420}, stats.Exceeded, "p99 0.41 ms is above 10 µs"},
		{[]float64{7, 90, 30}, stats.Unclear, "unclear whether the p99 is above 10 µs"},
	} {
		if got, text := report(test.p99s...).Within(10 * time.Microsecond); got != test.want || !strings.HasPrefix(text, test.text) {
			t.Errorf("%v: got %s, %q", test.p99s, got, text)
		}
	}
	failing := report(9)
	failing.Steps[0].Requests, failing.Steps[0].Failed = 40, 20
	if got, text := failing.Within(time.Second); got != stats.Exceeded || !strings.HasPrefix(text, "20 of 40 requests failed") {
		t.Errorf("with failures: got %s, %q", got, text)
	}
}
