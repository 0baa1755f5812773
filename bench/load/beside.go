package load

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Beside is a background load in a closed loop. Each rate is measured first alone and then with this load. The result is the
// effect on the step's latencies.
type Beside struct {
	Scenario    string // a name of Scenarios
	Concurrency int    // 0: DefaultConnections
	// P99Micros, if above 0, bounds the p99 under the background load. Twice the p99 without that load is always allowed.
	P99Micros float64
}

// BesideReport compares a step beside another load with the same step alone. Medians of the rounds, in microseconds.
type BesideReport struct {
	Scenario    string       `json:"scenario"`
	Concurrency int          `json:"concurrency"`
	AloneP99    float64      `json:"alone_p99_us"`
	BesideP99   float64      `json:"beside_p99_us"`
	Ratio       stats.Spread `json:"ratio"` // of the p99s, by round
	// Allowed is the requested bound, or 0. Exceeded reports whether BesideP99 is certainly above it.
	Allowed  float64 `json:"allowed_us,omitempty"`
	Exceeded bool    `json:"exceeded,omitempty"`
	// Verdict is Exceeded if the excess is statistically significant. It is Unclear if the rounds cannot rule out chance.
	Verdict stats.Verdict `json:"verdict,omitempty"`
}

// besideGrowth is how much of its p99 alone a load may have beside another one where the bound is lower.
const besideGrowth = 2

// companion is the load that goes beside another one.
type companion struct{ *generator }

// newCompanion makes the generator of l.Beside; nil if there is none.
func newCompanion(l *Load) (*companion, error) {
	if l.Beside == nil {
		return nil, nil
	}
	other := *l
	other.Scenario, other.Mix, other.Concurrency = l.Beside.Scenario, []Share{{Scenario: l.Beside.Scenario, Weight: 1}}, l.Beside.Concurrency
	other.Seed++
	if scenario, _ := findScenario(other.Scenario); scenario.needs.addresses && other.Addresses == 0 {
		// Not one address in common with each other: guards of sign-ins go by address too.
		other.Addresses = MaxAddresses
	}
	other.Progress = func(Progress) {}
	g, err := newGenerator(&other)
	if err != nil {
		return nil, err
	}
	return &companion{g}, nil
}

// start sends until the function that it returns is called, which gives what was sent.
func (c *companion) start(ctx context.Context) (stop func() Figures) {
	ctx, cancel := context.WithCancelCause(ctx)
	sent := newCollector(c.generator)
	took := make(chan passed, 1)
	go func() {
		run, _ := c.run(ctx, 0, MaxStep+MaxWarmup, sent) // it ends with its context
		took <- run
	}()
	return func() Figures {
		cancel(errors.New("the main load has ended"))
		run := <-took
		return figuresOf(sent.sum.total(), run.seconds)
	}
}

// besideReport compares the steps.
func (r *Report) besideReport(l *Load) {
	if l.Beside == nil {
		return
	}
	b := &BesideReport{Scenario: l.Beside.Scenario, Concurrency: l.Beside.Concurrency}
	var alone, beside, ratios []float64
	for i := 0; i+1 < len(r.Steps); i += 2 {
		a, w := r.Steps[i].Latency.P99Micros, r.Steps[i+1].Latency.P99Micros
		if a > 0 && w > 0 {
			alone, beside, ratios = append(alone, a), append(beside, w), append(ratios, w/a)
		}
	}
	if len(ratios) == 0 {
		return
	}
	b.AloneP99, b.BesideP99, b.Ratio = stats.SpreadOf(alone).Median, stats.SpreadOf(beside).Median, stats.SpreadOf(ratios)
	if l.Beside.P99Micros > 0 {
		b.Allowed = max(l.Beside.P99Micros, besideGrowth*b.AloneP99)
		var shares []float64
		for i := range alone {
			shares = append(shares, beside[i]/max(l.Beside.P99Micros, besideGrowth*alone[i]))
		}
		b.Verdict = stats.Judge(shares)
		b.Exceeded = b.Verdict == stats.Exceeded
	}
	r.Beside = b
}

func (b *BesideReport) text() string {
	line := fmt.Sprintf("p99 %s alongside %d connections of %s, %s alone: %s times as much by round",
		report.Millis(b.BesideP99), b.Concurrency, b.Scenario, report.Millis(b.AloneP99), stats.FormatSpread(b.Ratio))
	switch {
	case b.Exceeded:
		return "EXCEEDED: " + line + "; allowed were " + report.Millis(b.Allowed)
	case b.Verdict == stats.Unclear:
		return "unclear: " + line + "; allowed were " + report.Millis(b.Allowed) + ": measure more rounds to tell it from chance"
	case b.Allowed > 0:
		return line + "; allowed were " + report.Millis(b.Allowed)
	}
	return line
}

// check says what is wrong with it.
func (b *Beside) check(l *Load, wrong func(string, ...any)) {
	if _, found := findScenario(b.Scenario); !found {
		wrong("beside: there is no %q; there are %v", b.Scenario, scenarioNames())
	}
	option.CheckRange(wrong, "beside: concurrency", b.Concurrency, 1, option.MaxConcurrency)
	if l.MaxP99 > 0 || len(l.Rates) > 1 {
		wrong("beside: needs one rate, or a closed loop")
	}
	if slices.Contains([]string{"register", "create-key"}, b.Scenario) {
		wrong("beside: %s creates more data than the bench can remove", b.Scenario)
	}
}
