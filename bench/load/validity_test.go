package load

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestReport_BeginsWithItsAnswer(t *testing.T) {
	t.Parallel()
	const answered, invalid = "3 nodes handled 1,000 checks a second, 99 % within 2 ms", "The run is not valid: "
	refuse := func(s *Step) { s.Admitted, s.Refused, s.Limit, s.Window = 500, 500, 100, 60 }
	for want, change := range map[string]func(*Load, *Report, *Step){
		answered + ".": func(_ *Load, _ *Report, s *Step) { s.Failed, s.Unsent = 10, 200 },
		answered + "; the run met the goal of 5 ms.":    func(_ *Load, r *Report, _ *Step) { r.GoalMicros = 5000 },
		answered + "; the run missed the goal of 1 ms.": func(_ *Load, r *Report, _ *Step) { r.GoalMicros = 1000 },
		answered + ", and refused 50 % of them.": func(l *Load, _ *Report, s *Step) {
			l.Limit, l.Window = 100, 60
			refuse(s)
		},
		invalid + "a limit of 100 in 60 s refused 500 of 1,000 requests; send fewer, or pass --admin": func(_ *Load, _ *Report, s *Step) { refuse(s) },
		invalid + "a limit of 100 in 60 s": func(l *Load, _ *Report, s *Step) {
			l.Limit = 5000
			refuse(s)
		},
		invalid + "11 of 1,000 requests failed (status 502).": func(_ *Load, _ *Report, s *Step) {
			s.Failed, s.Errors = 11, []ErrorCount{{Kind: "status 502"}}
		},
		invalid + "2,000 of 3,000 requests were never sent": func(_ *Load, _ *Report, s *Step) { s.Unsent = 2000 },
		invalid + "a target went away.":                     func(_ *Load, r *Report, _ *Step) { r.Incomplete = "a target went away" },
	} {
		l, err := Load{Targets: []string{"http://a.example"}, Scenario: "verify-key"}.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		r := newReport(l)
		r.Provenance.Cluster.Seen = 3
		r.Steps = []Step{{
			Rate: 1000, Seconds: 1, Percentiles: []PercentilePoint{{Percentile: 99, LatencyMicros: 2000}},
			Figures: Figures{Requests: 1000, Admitted: 1000, Throughput: 1000, Latency: Quantiles{Count: 1000, P99Micros: 2000}},
		}}
		change(l, r, &r.Steps[0])
		r.Invalid = l.invalid(r)
		var text, page strings.Builder
		if err := r.WriteText(&text); err != nil || !strings.HasPrefix(text.String(), want) || (r.Err() != nil) != strings.HasPrefix(want, invalid) {
			t.Errorf("want %q, got %v and %v:\n%s", want, err, r.Err(), &text)
		}
		err = r.WriteHTML(&page)
		top, _, plotted := strings.Cut(page.String(), "<svg")
		if err != nil || !plotted || !strings.Contains(top, "<h1>"+want) || strings.Contains(top, "<table") || strings.Contains(top, "<dl") {
			t.Errorf("the page does not begin with %q and a plot: %v\n%s", want, err, top)
		}
	}
}

// If a route takes the check API's path, the application may answer 200.
func TestLoad_NoticesAForeignAnswer(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	_, err := Load{
		Targets: []string{server.URL}, Scenario: "limits-check", APIKeys: []string{"x"}, Rates: []float64{10}, Duration: time.Second, Warmup: -1,
	}.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "api_hosts") {
		t.Errorf("got %v, want the advice on api_hosts", err)
	}
}
