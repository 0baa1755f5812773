// Package compare compares two reports of the same measurement, and Sluice with other servers. Start with [ReadMeasured] and
// [CompareMeasured], or with [PeersReport].
//
// A figure is reported as worse only if the change is both beyond the tolerance and statistically significant.
package compare

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"sluice/bench/capacity"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// Figure is one figure of a report, measured several times.
type Figure struct {
	Name   string
	Higher bool // whether higher values are better
	// Share says that the values are parts of a whole, from 0 to 1, which are compared by their difference. Others are above 0
	// and compared by their ratio.
	Share  bool
	Values []float64 // of rounds
}

// Measured is the part of a report that can be compared.
type Measured struct {
	Figures []Figure
	// Seconds says that there were too few rounds, and each second of a load stands for one.
	Seconds bool
	// Setting describes the load and the machines. Different settings are enough to make figures differ.
	Setting [][2]string
}

// ReadMeasured reads a report in JSON: rates, latencies and shares of each rate of a load, or ratios of peers. Errors say what is
// wrong with the report.
func ReadMeasured(data []byte) (*Measured, error) {
	var head struct {
		Kind   string `json:"kind"`
		Schema int    `json:"schema"`
	}
	if err := json.Unmarshal(data, &head); err != nil {
		return nil, fmt.Errorf("read the report: %w", err)
	}
	if head.Schema != report.SchemaReport {
		return nil, fmt.Errorf("the report has schema %d, want %d", head.Schema, report.SchemaReport)
	}
	m := new(Measured)
	run := new(load.Report)
	switch head.Kind {
	case report.KindLoad, report.KindCapacity:
		var target any = run
		if head.Kind == report.KindCapacity {
			target = &capacity.Capacity{Load: run}
		}
		if err := json.Unmarshal(data, target); err != nil {
			return nil, fmt.Errorf("read the report: %w", err)
		}
		if why := cmp.Or(run.Incomplete, run.Invalid); why != "" {
			return nil, fmt.Errorf("the report cannot be compared: %s", why)
		}
		m.Figures, m.Seconds = loadFigures(run)
		m.Setting = loadSetting(run)
	case report.KindPeers:
		var peers PeersReport
		if err := json.Unmarshal(data, &peers); err != nil {
			return nil, fmt.Errorf("read the report: %w", err)
		}
		m.Figures, m.Setting = peers.samples(), peers.setting()
	default:
		return nil, fmt.Errorf("a report of the kind %q has nothing to compare by ratio", head.Kind)
	}
	m.Figures = slices.DeleteFunc(m.Figures, func(s Figure) bool { return len(s.Values) == 0 })
	if len(m.Figures) == 0 {
		return nil, errors.New("the report contains no figures: no request got a response")
	}
	return m, nil
}

// FiguresIn is ReadMeasured without the setting.
func FiguresIn(data []byte) (samples []Figure, seconds bool, err error) {
	m, err := ReadMeasured(data)
	if err != nil {
		return nil, false, err
	}
	return m.Figures, m.Seconds, nil
}

// loadSetting is the load, and the machines as far as they are known. Versions are left out: a comparison is often about them.
func loadSetting(r *load.Report) [][2]string {
	var mix []string
	for _, s := range r.Mix {
		mix = append(mix, fmt.Sprintf("%s=%d", s.Scenario, s.Weight))
	}
	return append([][2]string{
		{"scenario", strings.Join(mix, " ")}, {"connections", report.Count(int64(r.Concurrency))}, {"targets", strconv.Itoa(len(r.Targets))}, {"requests spread over", load.DescribeCallers(r)},
		{"limit", fmt.Sprintf("%s in %d s", report.Count(r.Limit), r.Window)}, {"warm-up", fmt.Sprintf("%d ms", r.WarmupMillis)},
	}, machineSetting(&r.Provenance)...)
}

func (r *PeersReport) setting() [][2]string {
	return append([][2]string{
		{"scenario", r.Scenario}, {"connections", report.Count(int64(r.Concurrency))}, {"keys", report.Count(int64(r.Keys))}, {"seconds of a round", report.Digits(r.Seconds)},
	}, machineSetting(&r.Provenance)...)
}

func machineSetting(p *report.Provenance) [][2]string {
	size := "not known"
	if p.Cluster.Nodes > 0 {
		size = strconv.Itoa(p.Cluster.Nodes)
	}
	return [][2]string{
		{"CPUs", strconv.Itoa(p.CPUs)}, {"CPU", cmp.Or(p.CPU, "not known")}, {"GOMAXPROCS", strconv.Itoa(p.GOMAXPROCS)}, {"platform", p.Platform},
		{"nodes of the cluster", size}, {"fsync", cmp.Or(p.Cluster.Fsync, "unknown")},
	}
}

// enoughRounds is how many values a figure needs for an interval that means something.
const enoughRounds = 3

// loadFigures returns the figures of each rate, in the order in which they appear.
func loadFigures(r *load.Report) (samples []Figure, seconds bool) {
	if r.Max != nil {
		return []Figure{maxRateFigure(r.Max, r.Scenario)}, false
	}
	for _, rounds := range load.GroupRounds(r) {
		name := r.Scenario + " closed loop"
		if rounds[0].Rate > 0 {
			name = fmt.Sprintf("%s at %s/s", r.Scenario, report.Rate(rounds[0].Rate))
		}
		if rounds[0].Beside != nil {
			name += " beside " + rounds[0].Beside.Name
		}
		throughput, p50, p99 := Figure{Name: name + ", answers/s", Higher: true}, Figure{Name: name + ", p50"}, Figure{Name: name + ", p99"}
		admitted, failed := Figure{Name: name + ", admitted", Higher: true, Share: true}, Figure{Name: name + ", failed", Share: true}
		put := func(t, median, tail float64, good, refused, bad int64) {
			if all := float64(good + refused + bad); all > 0 {
				admitted.Values, failed.Values = append(admitted.Values, float64(good)/all), append(failed.Values, float64(bad)/all)
			}
			if t > 0 && median > 0 && tail > 0 {
				throughput.Values, p50.Values, p99.Values = append(throughput.Values, t), append(p50.Values, median), append(p99.Values, tail)
			}
		}
		few := len(rounds) < enoughRounds
		seconds = seconds || few
		for _, s := range rounds {
			if !few {
				put(s.Throughput, s.Typical().P50Micros, s.Typical().P99Micros, s.Admitted, s.Refused, s.Failed)
				continue
			}
			for _, at := range s.Series {
				put(at.Throughput(), at.P50Micros, at.P99Micros, at.Admitted, at.Refused, at.Failed)
			}
		}
		samples = append(samples, throughput, p50, p99, admitted, failed)
	}
	return samples, seconds
}

// Tolerance is how much worse a figure may be before a comparison fails.
type Tolerance struct {
	Throughput float64 // the lowest ratio for figures that should be high, above 0, up to 1
	Latency    float64 // the highest ratio for figures that should be low, 1 or above
}

// Verdicts of a comparison.
const (
	Same    stats.Verdict = "same"    // the interval includes "no change", and lies within the bounds as a whole
	Differs stats.Verdict = "differs" // for certain, but the ratio is within its bound
	Worse   stats.Verdict = "WORSE"   // past its bound, and statistically significant
	// Otherwise it is Unclear: the interval holds both no change and one past the bounds.
)

// Ratio is a figure of the second report divided by the same figure of the first, with the 95 % confidence interval. For shares
// it is the difference: second minus first.
type Ratio struct {
	Name          string  `json:"name"`
	Difference    bool    `json:"difference,omitempty"`
	Ratio         float64 `json:"ratio"`
	Low           float64 `json:"low"`
	High          float64 `json:"high"`
	First         float64 `json:"first"` // means; geometric ones unless it is a difference
	Second        float64 `json:"second"`
	FirstSamples  int     `json:"first_samples"`
	SecondSamples int     `json:"second_samples"`
	// Worse says that the ratio is past its bound, and that its interval does not include 1.
	Worse   bool          `json:"worse"`
	Verdict stats.Verdict `json:"verdict"`
}

// rounding is what logarithms of equal values may differ by.
const rounding = 1e-9

// judge compares the interval with the bounds: worst is the lowest ratio that passes, best what lies as far on the other side.
func (r *Ratio) judge(higher bool, none, worst, best float64) {
	certain := r.Low > none+rounding || r.High < none-rounding
	low, high := min(worst, best), max(worst, best)
	past := r.Ratio < worst
	if !higher {
		past = r.Ratio > worst
	}
	r.Worse = certain && past
	switch {
	case r.Worse:
		r.Verdict = Worse
	case certain:
		r.Verdict = Differs
	case r.Low >= low-rounding && r.High <= high+rounding:
		r.Verdict = Same
	default:
		r.Verdict = stats.Unclear
	}
}

// Comparison is what Compare finds.
type Comparison struct {
	Ratios  []Ratio  `json:"ratios"`
	Worse   bool     `json:"worse"`   // at least one ratio is worse
	Unclear bool     `json:"unclear"` // more rounds would tell
	Notes   []string `json:"notes,omitempty"`
}

// Defaults of a Tolerance. Latencies scatter more than rates do.
const (
	DefaultThroughputBound = 0.95
	DefaultLatencyBound    = 1.2
	// shareBound is by how much the share of admitted requests may fall, and that of failed ones rise.
	shareBound = 0.01
)

// CompareMeasured is like Compare, and also notes how the settings differ.
func CompareMeasured(first, second *Measured, t Tolerance) (*Comparison, error) {
	c, err := Compare(first.Figures, second.Figures, t)
	if c == nil {
		return nil, err
	}
	for _, a := range first.Setting {
		for _, b := range second.Setting {
			if a[0] == b[0] && a[1] != b[1] {
				c.Notes = append(c.Notes, fmt.Sprintf("not the same measurement: %s: %s against %s", a[0], a[1], b[1]))
			}
		}
	}
	if first.Seconds || second.Seconds {
		c.Notes = append(c.Notes, "measured in fewer than three rounds: each second counts as a round, which understates the variation; --rounds 5 is better")
	}
	return c, err
}

// Compare compares figures of the same name. An error says that the bounds make no sense, or that nothing can be compared.
func Compare(first, second []Figure, t Tolerance) (*Comparison, error) {
	if !(t.Throughput > 0 && t.Throughput <= 1) {
		return nil, option.NewError(fmt.Errorf("throughput bound: want a ratio above 0, up to 1, not %v", t.Throughput))
	}
	if !(t.Latency >= 1) || math.IsInf(t.Latency, 1) {
		return nil, option.NewError(fmt.Errorf("latency bound: want a ratio of 1 or above, not %v", t.Latency))
	}
	c := &Comparison{Ratios: []Ratio{}}
	for _, a := range first {
		i := slices.IndexFunc(second, func(b Figure) bool { return b.Name == a.Name })
		if i < 0 {
			c.Notes = append(c.Notes, "only the first report has "+a.Name)
			continue
		}
		b := second[i]
		if len(a.Values) < 2 || len(b.Values) < 2 {
			c.Notes = append(c.Notes, a.Name+" was measured once: a change cannot be distinguished from chance")
			continue
		}
		r := Ratio{Name: a.Name, FirstSamples: len(a.Values), SecondSamples: len(b.Values)}
		switch {
		case a.Share:
			r.Difference = true
			r.First, r.Second = stats.Mean(a.Values), stats.Mean(b.Values)
			spread := stats.Welch(a.Values, b.Values)
			r.Ratio = r.Second - r.First
			r.Low, r.High = r.Ratio-spread, r.Ratio+spread
			bound := shareBound
			if a.Higher {
				bound = -bound
			}
			r.judge(a.Higher, 0, bound, -bound)
		default:
			// Logarithms vary evenly where figures are times and rates.
			logA, logB := stats.Logarithms(a.Values), stats.Logarithms(b.Values)
			spread, difference := stats.Welch(logA, logB), stats.Mean(logB)-stats.Mean(logA)
			r.First, r.Second = math.Exp(stats.Mean(logA)), math.Exp(stats.Mean(logB))
			r.Ratio, r.Low, r.High = math.Exp(difference), math.Exp(difference-spread), math.Exp(difference+spread)
			bound := t.Latency
			if a.Higher {
				bound = t.Throughput
			}
			r.judge(a.Higher, 1, bound, 1/bound)
		}
		c.Ratios, c.Worse, c.Unclear = append(c.Ratios, r), c.Worse || r.Worse, c.Unclear || r.Verdict == stats.Unclear
	}
	for _, b := range second {
		if !slices.ContainsFunc(first, func(a Figure) bool { return a.Name == b.Name }) {
			c.Notes = append(c.Notes, "only the second report has "+b.Name)
		}
	}
	if len(c.Ratios) == 0 {
		return c, errors.New("the reports have no figure in common that was measured twice: " + strings.Join(c.Notes, "; "))
	}
	if c.Unclear {
		c.Notes = append(c.Notes, "unclear: the rounds differ too much to tell; measure more of them (--rounds), or longer ones")
	}
	return c, nil
}

// WriteJSON writes the comparison for programs.
func (c *Comparison) WriteJSON(w io.Writer) error { return report.WriteJSON(w, c) }

// answer returns the result in one sentence.
func (c *Comparison) answer() string {
	if i := slices.IndexFunc(c.Ratios, func(r Ratio) bool { return r.Worse }); i >= 0 {
		return fmt.Sprintf("The second run is worse than the first, for example in %q.", c.Ratios[i].Name)
	}
	if c.Unclear {
		return "The rounds differ too much to tell whether the second run is worse than the first."
	}
	return "No figure of the second run is worse than the bounds allow."
}

// WriteText writes the comparison for people.
func (c *Comparison) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", c.answer())
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "figure\tfirst\tsecond\tratio\t95 % interval\tof\t\t")
	for _, r := range c.Ratios {
		show, change := func(v float64) string { return report.Rate(v) }, func(v float64) string { return fmt.Sprintf("%.3f", v) }
		switch {
		case r.Difference:
			show = func(v float64) string { return fmt.Sprintf("%.2f %%", 100*v) }
			change = func(v float64) string { return fmt.Sprintf("%+.2f %%", 100*v) }
		case strings.HasSuffix(r.Name, ", p50") || strings.HasSuffix(r.Name, ", p99"):
			if !strings.Contains(r.Name, " against ") { // ratios to another server have no unit
				show = report.Millis
			}
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s to %s\t%d, %d\t%s\t\n", r.Name, show(r.First), show(r.Second), change(r.Ratio), change(r.Low), change(r.High),
			r.FirstSamples, r.SecondSamples, r.Verdict)
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("lay out the comparison: %w", err)
	}
	for _, note := range c.Notes {
		fmt.Fprintln(&b, note)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write the comparison: %w", err)
	}
	return nil
}

// maxRateFigure returns the highest rate of each search as a figure.
func maxRateFigure(m *load.MaxRateOf, scenario string) Figure {
	f := Figure{Name: fmt.Sprintf("%s, highest rate with a p99 under %s", scenario, report.Millis(m.BoundMicros)), Higher: true}
	for _, s := range m.Searches {
		if s.Rate > 0 && !math.IsInf(s.Rate, 0) {
			f.Values = append(f.Values, s.Rate)
		}
	}
	return f
}
