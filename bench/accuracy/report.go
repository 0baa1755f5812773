package accuracy

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/bench/report"
)

// Report is what a measurement found, with what is needed to repeat it.
type Report struct {
	Kind        string            `json:"kind"`
	Schema      int               `json:"schema"`
	Provenance  report.Provenance `json:"provenance"`
	Started     time.Time         `json:"started"`
	Version     string            `json:"version,omitempty"` // of the program that measured
	Targets     []string          `json:"targets"`
	Algorithm   string            `json:"algorithm"`
	Concurrency int               `json:"concurrency"`
	Seed        uint64            `json:"seed"`
	SkewMillis  int64             `json:"clock_skew_ms"`
	AfterMillis int64             `json:"after_ms"`
	Go          string            `json:"go"`
	Platform    string            `json:"platform"`
	CPU         string            `json:"cpu,omitempty"` // of the machine that this program ran on, if known
	CPUs        int               `json:"cpus"`
	Results     []Result          `json:"results"`
	// OverAdmitted says that some limit was exceeded, or an admission counted in an impossible window.
	OverAdmitted bool `json:"over_admitted"`
	// Planned is how many results there should be; Incomplete says how the measurement was cut off, "" for not at all.
	Planned    int      `json:"planned"`
	Incomplete string   `json:"incomplete,omitempty"`
	Notes      []string `json:"notes,omitempty"`
}

// Result is one pattern against one limit. Shares are in per cent, or null if they do not apply.
type Result struct {
	Pattern   string  `json:"pattern"`
	Limit     int64   `json:"limit"`
	Window    int64   `json:"window_seconds"`
	Burst     int64   `json:"burst,omitempty"` // of a token bucket
	Algorithm string  `json:"algorithm"`
	Seconds   float64 `json:"seconds"`
	Asked     int     `json:"asked"`
	Admitted  int     `json:"admitted"`
	Refused   int     `json:"refused"`
	Undecided int     `json:"undecided"` // 503
	Failed    int     `json:"failed"`    // no answer, or one about something else
	// OverUnits is the worst excess in any window. OverPercent is that excess relative to the limit, or to a token bucket's burst.
	OverUnits   float64 `json:"over_units"`
	OverPercent float64 `json:"over_percent"`
	// Misnamed are admissions counted in a window that cannot have been the present one.
	Misnamed int `json:"misnamed"`
	// Unfair are refusals of a client that kept its limit.
	Unfair int `json:"unfair"`
	// WastedPercent is the part of the limit that a persistent client did not get, in the worst window. For a token bucket it is
	// relative to all that the client could have got.
	WastedPercent *float64 `json:"wasted_percent"`
	// WaitedPercent of the decisions waited for a message; null unless the cluster has limits.debug_header on.
	WaitedPercent *float64 `json:"waited_percent"`
	// RefusedLocallyPercent of the refusals did not wait for a message.
	RefusedLocallyPercent *float64 `json:"refused_without_message_percent"`
	WaitedDecisions       int      `json:"waited_decisions"`
	WaitedRefusals        int      `json:"waited_refusals"`
	AdmittedLatency       Latency  `json:"admitted_latency"`
	RefusedLatency        Latency  `json:"refused_latency"`
	Windows               []Window `json:"windows"`
	Problem               string   `json:"problem,omitempty"` // the first that made a request fail
	// Hint names another algorithm that would explain the answers.
	Hint string `json:"hint,omitempty"`
}

// Over reports whether the result shows more than the limit allows.
func (r *Result) Over() bool { return r.OverUnits > 0 || r.Misnamed > 0 }

func newReport(a Accuracy) *Report {
	return &Report{
		Kind: report.KindAccuracy, Schema: report.SchemaReport, Provenance: report.NewProvenance(a.Command, a.Version, a.Commit),
		Started: time.Now().UTC().Truncate(time.Second), Targets: a.Targets, Algorithm: a.algorithm(), Concurrency: a.Concurrency,
		Seed: a.Seed, SkewMillis: a.ClockSkew.Milliseconds(), AfterMillis: a.After.Milliseconds(),
		Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, CPU: report.Processor(), CPUs: runtime.NumCPU(), Version: a.Version, Results: []Result{},
	}
}

func (r *Report) add(result Result) {
	r.Results = append(r.Results, result)
	r.OverAdmitted = r.OverAdmitted || result.Over()
}

func newResult(pattern string, rule Rule, algorithm string, samples []Sample, j Judgement) *Result {
	r := &Result{
		Pattern: pattern, Limit: rule.Limit, Window: rule.Window, Burst: rule.Burst, Algorithm: algorithm, Asked: len(samples),
		OverUnits: j.Over(), Misnamed: j.Misnamed, Unfair: j.Unfair, Windows: j.Windows,
		AdmittedLatency: latencyOf(samples, Admitted), RefusedLatency: latencyOf(samples, Refused),
	}
	r.OverPercent = 100 * r.OverUnits / float64(cmp.Or(rule.Burst, rule.Limit))
	decisions, refusals := 0, 0 // that say whether they waited
	for i := range samples {
		s := &samples[i]
		switch s.Outcome {
		case Admitted:
			r.Admitted++
		case Refused:
			r.Refused++
		case Undecided:
			r.Undecided++
			continue
		default:
			r.Failed++
			continue
		}
		if !s.Debug {
			continue
		}
		decisions++
		if s.Waited {
			r.WaitedDecisions++
		}
		if s.Outcome == Refused {
			refusals++
			if s.Waited {
				r.WaitedRefusals++
			}
		}
	}
	r.WaitedPercent = share(r.WaitedDecisions, decisions)
	r.RefusedLocallyPercent = share(refusals-r.WaitedRefusals, refusals)
	if missing, ok := j.Missing(); ok {
		r.WastedPercent = share(int(missing), int(cmp.Or(j.Possible, rule.Limit)))
	}
	return r
}

// share is part of whole in per cent, nil of nothing.
func share(part, whole int) *float64 {
	if whole == 0 {
		return nil
	}
	percent := 100 * float64(part) / float64(whole)
	return &percent
}

// WriteJSON writes the report for programs.
func (r *Report) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteText writes the report for people: a table for each pattern.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", r.answer())
	fmt.Fprintf(&b, "%s, %s, %s, %d requests in flight, seed %d\n%s %s %s, %d × %s\n", r.Started.Format(time.RFC3339), report.Plural(len(r.Targets), "target"),
		r.Algorithm, r.Concurrency, r.Seed, cmp.Or(r.Version, "unknown version"), r.Go, r.Platform, r.CPUs, cmp.Or(r.CPU, "CPU"))
	for i := 0; i < len(r.Results); {
		pattern := r.Results[i].Pattern
		fmt.Fprintf(&b, "\n%s: %s\n", pattern, describe(pattern))
		t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintln(t, "limit\twindow\tasked\tadmitted\tover %\twasted %\twaited %\trefused w/o message %\tadmitted p50\tp99\trefused p50\tp99\t503\tfailed\t")
		for ; i < len(r.Results) && r.Results[i].Pattern == pattern; i++ {
			r.Results[i].writeRow(t)
		}
		if err := t.Flush(); err != nil {
			return fmt.Errorf("lay out the report: %w", err)
		}
	}
	b.WriteByte('\n')
	for _, line := range r.remarks() {
		fmt.Fprintln(&b, line)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// remarks are what a reader must not miss.
func (r *Report) remarks() (lines []string) {
	for i := range r.Results {
		s := &r.Results[i]
		name := fmt.Sprintf("%s, limit %d", s.Pattern, s.Limit)
		if s.OverUnits > 0 {
			lines = append(lines, fmt.Sprintf("OVER-ADMITTED: %s: %s units more than admissible", name, report.Digits(s.OverUnits)))
		}
		if s.Misnamed > 0 {
			lines = append(lines, fmt.Sprintf("OVER-ADMITTED: %s: %s admissions counted in a window that cannot have been the present one", name, report.Count(int64(s.Misnamed))))
		}
		if s.Unfair > 0 {
			lines = append(lines, fmt.Sprintf("UNFAIR: %s: %s of a client that stayed within its limit", name, report.Plural(s.Unfair, "refusal")))
		}
		if s.Hint != "" {
			lines = append(lines, name+": "+s.Hint)
		}
		if s.Problem != "" {
			lines = append(lines, fmt.Sprintf("failed: %s: %s requests, the first: %s", name, report.Count(int64(s.Failed)), s.Problem))
		}
	}
	if r.Incomplete != "" && r.OverAdmitted {
		lines = append(lines, r.Incomplete)
	}
	return append(lines, r.Notes...)
}

// maxUndecidedShare is the part of a pattern's requests that may go without a decision. Beyond it, the limit was not put to the test.
const maxUndecidedShare = 0.1

// Err returns an error if a limit was exceeded, or if too many requests got no decision.
func (r *Report) Err() error {
	if i := slices.IndexFunc(r.Results, func(s Result) bool { return s.Over() }); i >= 0 {
		return fmt.Errorf("a limit was exceeded, first by the pattern %s with a limit of %d", r.Results[i].Pattern, r.Results[i].Limit)
	}
	for i := range r.Results {
		s := &r.Results[i]
		if n := s.Failed + s.Undecided; float64(n) > maxUndecidedShare*float64(s.Asked) {
			return fmt.Errorf("the run is not valid: %d of %d requests of the pattern %s got no decision (%s)",
				n, s.Asked, s.Pattern, cmp.Or(s.Problem, "status 503"))
		}
	}
	return nil
}

// answer returns the result in one sentence.
func (r *Report) answer() string {
	switch err := r.Err(); {
	case err != nil:
		return report.Sentence(err.Error())
	case len(r.Results) == 0:
		return report.NothingMeasured
	case r.Incomplete != "":
		return "The run is incomplete (" + r.Incomplete + "), and no limit was exceeded until then."
	}
	text := "In " + report.Plural(len(r.Results), "measurement") + ", no limit was exceeded"
	var wasted []float64
	for i := range r.Results {
		if w := r.Results[i].WastedPercent; w != nil {
			wasted = append(wasted, *w)
		}
	}
	if len(wasted) > 0 {
		text += fmt.Sprintf(", and clients that kept asking got %s %% of their limits in the worst case", report.Digits(100-slices.Max(wasted)))
	}
	return text + "."
}

func (r *Result) writeRow(w io.Writer) {
	fmt.Fprintf(w, "%d\t%ds\t%d\t%d\t%.2f\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t\n",
		r.Limit, r.Window, r.Asked, r.Admitted, r.OverPercent, percent(r.WastedPercent), percent(r.WaitedPercent), percent(r.RefusedLocallyPercent),
		r.AdmittedLatency.text(r.AdmittedLatency.P50Micros), r.AdmittedLatency.text(r.AdmittedLatency.P99Micros),
		r.RefusedLatency.text(r.RefusedLatency.P50Micros), r.RefusedLatency.text(r.RefusedLatency.P99Micros), r.Undecided, r.Failed)
}

func (l Latency) text(micros int64) string {
	if l.Count == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2fms", millis(micros))
}

func percent(v *float64) string {
	if v == nil {
		return "n/a"
	}
	return fmt.Sprintf("%.2f", *v)
}

func describe(name string) string {
	for _, p := range Patterns() {
		if p.Name == name {
			return p.Describe
		}
	}
	return ""
}
