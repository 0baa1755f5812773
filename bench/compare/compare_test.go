package compare_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

func sample(name string, higher bool, values ...float64) compare.Figure {
	return compare.Figure{Name: name, Higher: higher, Values: values}
}

func TestCompare_KnownInterval(t *testing.T) {
	t.Parallel()
	// Logarithms 0, 1, 2 and 1, 2, 3: the difference is 1, the standard error sqrt(1/3 + 1/3), with 4 degrees of freedom.
	e := math.E
	c, err := compare.Compare([]compare.Figure{sample("p99", false, 1, e, e*e)}, []compare.Figure{sample("p99", false, e, e*e, e*e*e)}, compare.Tolerance{Throughput: 1, Latency: 1})
	if err != nil {
		t.Fatal(err)
	}
	spread := 2.776 * math.Sqrt(2.0/3)
	r := c.Ratios[0]
	for what, pair := range map[string][2]float64{"ratio": {r.Ratio, e}, "low": {r.Low, math.Exp(1 - spread)}, "high": {r.High, math.Exp(1 + spread)}, "first": {r.First, e}} {
		if math.Abs(pair[0]-pair[1]) > 1e-9*pair[1] {
			t.Errorf("%s: got %v, want %v", what, pair[0], pair[1])
		}
	}
	if r.Worse || c.Worse {
		t.Error("worse, although the interval holds 1")
	}
}

func TestCompare_Verdicts(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		higher bool
		second []float64
		want   stats.Verdict
	}{
		{"slower past the bound", true, []float64{89, 90, 91}, compare.Worse},
		{"slower within the bound", true, []float64{99, 100, 99.5}, compare.Same},
		{"slower, and perhaps past the bound", true, []float64{95.5, 97, 96.5}, compare.Differs},
		{"faster", true, []float64{150, 151, 152}, compare.Differs},
		{"slower by chance", true, []float64{40, 140, 90}, stats.Unclear},
		{"later past the bound", false, []float64{130, 131, 129}, compare.Worse},
		{"later, but within the bound", false, []float64{110, 111, 109}, compare.Differs},
		{"later by chance", false, []float64{10, 2000, 150}, stats.Unclear},
		{"sooner", false, []float64{50, 51, 49}, compare.Differs},
	} {
		c, err := compare.Compare([]compare.Figure{sample("f", test.higher, 100, 101, 99)}, []compare.Figure{sample("f", test.higher, test.second...)},
			compare.Tolerance{Throughput: compare.DefaultThroughputBound, Latency: compare.DefaultLatencyBound})
		if err != nil || c.Ratios[0].Verdict != test.want || c.Worse != (test.want == compare.Worse) || c.Unclear != (test.want == stats.Unclear) {
			t.Errorf("%s: want %s: %+v, %v", test.name, test.want, c, err)
		}
	}
}

// TestCompare_Shares: refusals and failures are no better for coming quickly. Shares may be 0 in all rounds.
func TestCompare_Shares(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name          string
		higher        bool
		first, second []float64
		want          stats.Verdict
	}{
		{"all admitted, then hardly any", true, []float64{1, 1, 1}, []float64{0.01, 0.01, 0.01}, compare.Worse},
		{"none failed, then some", false, []float64{0, 0, 0}, []float64{0.04, 0.05, 0.04}, compare.Worse},
		{"none failed", false, []float64{0, 0, 0}, []float64{0, 0, 0}, compare.Same},
		{"hardly any failed", false, []float64{0, 0, 0}, []float64{0.001, 0, 0.001}, compare.Same},
		{"some failed, then none", false, []float64{0.04, 0.05, 0.04}, []float64{0, 0, 0}, compare.Differs},
		{"failures by chance", false, []float64{0, 0, 0}, []float64{0, 0.3, 0}, stats.Unclear},
	} {
		c, err := compare.Compare([]compare.Figure{{Name: "f", Share: true, Higher: test.higher, Values: test.first}}, []compare.Figure{{Name: "f", Share: true, Higher: test.higher, Values: test.second}},
			compare.Tolerance{Throughput: 0.95, Latency: 1.2})
		if err != nil || c.Ratios[0].Verdict != test.want {
			t.Errorf("%s: want %s: %+v, %v", test.name, test.want, c, err)
		}
	}
}

// TestCompareMeasured_TellsOtherSettings compares a load of one machine with that of another.
func TestCompareMeasured_TellsOtherSettings(t *testing.T) {
	t.Parallel()
	read := func(change func(*load.Report)) (*compare.Measured, error) {
		r := load.Report{Kind: report.KindLoad, Schema: report.SchemaReport, Scenario: "login", Concurrency: 4}
		r.Provenance.CPUs = 2
		for round := range 3 {
			r.Steps = append(r.Steps, load.Step{Round: round + 1, Figures: load.Figures{Admitted: 5, Throughput: 5, Latency: load.Quantiles{P50Micros: 1, P99Micros: 57_710}}})
		}
		change(&r)
		data, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		return compare.ReadMeasured(data)
	}
	first, err := read(func(*load.Report) {})
	if err != nil {
		t.Fatal(err)
	}
	second, err := read(func(r *load.Report) {
		r.Provenance.CPUs, r.Concurrency, r.Provenance.Cluster.Nodes, r.Provenance.Version = 64, 64, 3, "2"
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := compare.CompareMeasured(first, second, compare.Tolerance{Throughput: 1, Latency: 1})
	if err != nil || len(c.Notes) != 3 {
		t.Fatalf("%v: notes %q, want three", err, c.Notes)
	}
	var text strings.Builder
	if err := c.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"CPUs: 2 against 64", "connections: 4 against 64", "nodes of the cluster: not known against 3", "57.7 ms", "same"} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, text.String())
		}
	}
	if _, err := read(func(r *load.Report) { r.Incomplete = "ended after 2 of 20 s" }); err == nil || !strings.Contains(err.Error(), "ended after 2 of 20 s") {
		t.Errorf("a report that was cut off can be compared: %v", err)
	}
}

func TestCompare_WhatCannotBe(t *testing.T) {
	t.Parallel()
	good := compare.Tolerance{Throughput: 0.9, Latency: 1.1}
	many, once := []compare.Figure{sample("a", true, 1, 2)}, []compare.Figure{sample("a", true, 1)}
	if _, err := compare.Compare(many, []compare.Figure{sample("b", true, 1, 2)}, good); err == nil || !strings.Contains(err.Error(), "only the first report has a") {
		t.Errorf("got %v", err)
	}
	if _, err := compare.Compare(many, once, good); err == nil || !strings.Contains(err.Error(), "measured once") {
		t.Errorf("got %v", err)
	}
	for _, bad := range []compare.Tolerance{{Throughput: 0, Latency: 1}, {Throughput: 1.1, Latency: 1}, {Throughput: 1, Latency: 0.9}, {Throughput: math.NaN(), Latency: 1},
		{Throughput: 1, Latency: math.NaN()}, {Throughput: 1, Latency: math.Inf(1)}} {
		var options *option.Error
		if _, err := compare.Compare(many, many, bad); !errors.As(err, &options) {
			t.Errorf("%+v: got %v", bad, err)
		}
	}
}

func TestFiguresIn_KeepsStepsBesideAnotherLoadApart(t *testing.T) {
	t.Parallel()
	alone := load.Step{Rate: 50, Round: 1, Series: []load.Second{{Length: 1, Admitted: 50, P50Micros: 3, P99Micros: 4}}}
	beside := alone
	beside.Beside = &load.Split{Name: "limits-check"}
	data, err := json.Marshal(load.Report{
		Kind: report.KindLoad, Schema: report.SchemaReport, Scenario: "verify-key", Steps: []load.Step{alone, beside},
	})
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := compare.FiguresIn(data)
	if err != nil || len(got) != 10 || got[0].Name != "verify-key at 50/s, answers/s" ||
		got[5].Name != "verify-key at 50/s beside limits-check, answers/s" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestFiguresIn_Reports(t *testing.T) {
	t.Parallel()
	step := func(rate float64, round int, throughput float64) load.Step {
		return load.Step{Rate: rate, Round: round, Figures: load.Figures{Throughput: throughput, Latency: load.Quantiles{P50Micros: 1, P99Micros: 2}},
			Series: []load.Second{{Length: 1, Admitted: 5, P50Micros: 3, P99Micros: 4}, {Length: 0.5, Admitted: 1, Refused: 2, P50Micros: 3, P99Micros: 4}}}
	}
	logins := load.Report{Kind: report.KindLoad, Schema: report.SchemaReport, Scenario: "login"}
	for round := range 3 {
		logins.Steps = append(logins.Steps, step(10, round+1, float64(10+round)), step(20, round+1, float64(20+round)))
	}
	read := func(v any) ([]compare.Figure, bool, error) {
		data, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return compare.FiguresIn(data)
	}
	got, seconds, err := read(logins)
	switch {
	case err != nil:
		t.Errorf("error is %v, want nil", err)
	case seconds:
		t.Error("seconds is true, want false")
	case len(got) != 6:
		t.Errorf("number of figures is %v, want 6", len(got))
	case got[0].Name != "login at 10/s, answers/s":
		t.Errorf("first name is %q, want %q", got[0].Name, "login at 10/s, answers/s")
	case !got[0].Higher:
		t.Error("Higher of the first figure is false, want true")
	case !slices.Equal(got[0].Values, []float64{10, 11, 12}):
		t.Errorf("first series is %v, want [10 11 12]", got[0].Values)
	case got[5].Name != "login at 20/s, p99":
		t.Errorf("last name is %q, want %q", got[5].Name, "login at 20/s, p99")
	case got[5].Higher:
		t.Error("Higher of the last figure is true, want false")
	case !slices.Equal(got[5].Values, []float64{2, 2, 2}):
		t.Errorf("last series is %v, want [2 2 2]", got[5].Values)
	}
	logins.Steps = logins.Steps[:1]
	got, seconds, err = read(logins)
	if err != nil || !seconds || !slices.Equal(got[0].Values, []float64{5, 6}) {
		t.Errorf("of one round: got %+v, %v, %v, want its seconds", got, seconds, err)
	}
	peers := compare.PeersReport{Kind: report.KindPeers, Schema: report.SchemaReport, Scenario: "verify-key", Reference: "floor", Subject: "sluice", Peers: []compare.Peer{
		{Name: "floor", Rounds: []compare.PeerRound{{Throughput: 100, P99Micros: 1}, {Throughput: 200, P99Micros: 2}, {Throughput: 100, P99Micros: 1}}},
		{Name: "sluice", Rounds: []compare.PeerRound{{Throughput: 80, P99Micros: 2}, {Throughput: 140, P99Micros: 3}, {Throughput: 75, P99Micros: 2}}},
	}}
	got, _, err = read(peers)
	if err != nil || len(got) != 2 || !slices.Equal(got[0].Values, []float64{0.8, 0.7, 0.75}) || !slices.Equal(got[1].Values, []float64{2, 1.5, 2}) {
		t.Errorf("peers: got %+v, %v", got, err)
	}
	var text, html bytes.Buffer
	if err := errors.Join(peers.WriteText(&text), peers.WriteHTML(&html)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"0.75 (0.70–0.80)", "2.00 (1.50–2.00)", "sluice ÷ this"} {
		if !strings.Contains(text.String(), want) || !strings.Contains(html.String(), want) {
			t.Errorf("no %q in\n%s", want, text.String())
		}
	}
	for _, bad := range []string{"", "{", `{"kind":"load","schema":2}`, `{"kind":"accuracy","schema":1}`, `{"kind":"load","schema":1}`, `[]`} {
		if _, _, err := compare.FiguresIn([]byte(bad)); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}
