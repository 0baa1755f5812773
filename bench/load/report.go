package load

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"sluice/bench/apiclient"
	"sluice/bench/report"
	"sluice/bench/wire"
)

// Report is what a Load found, with what is needed to repeat it. Latencies are in microseconds.
type Report struct {
	Kind         string            `json:"kind"`
	Schema       int               `json:"schema"`
	Provenance   report.Provenance `json:"provenance"`
	Targets      []string          `json:"targets"`
	Scenario     string            `json:"scenario"`
	Mix          []Share           `json:"mix"`
	Loop         string            `json:"loop"` // open or closed
	Concurrency  int               `json:"concurrency"`
	Users        int               `json:"users"`
	Keys         int               `json:"keys"`
	Addresses    int               `json:"addresses"` // 0: this machine's own
	Distribution string            `json:"distribution"`
	ZipfExponent float64           `json:"zipf_exponent,omitempty"`
	Limit        int64             `json:"limit"` // that keys were made with and checks ask for
	Window       int64             `json:"window_seconds"`
	Subjects     int               `json:"subjects"` // limits that the load is spread over; 0: not known
	Seed         uint64            `json:"seed"`
	WarmupMillis int64             `json:"warmup_ms"`
	Steps        []Step            `json:"steps"`
	Max          *MaxRateOf        `json:"find_max,omitempty"`
	// Policies are the limits that the responses named. These include neither shadow policies nor balances.
	Policies []string `json:"policies,omitempty"`
	Prepaid  bool     `json:"prepaid,omitempty"` // a response showed a balance
	// Beside compares every second step, which had another load beside it, with the one before.
	Beside *BesideReport `json:"beside,omitempty"`
	// GoalMicros is the p99 that the report's first sentence judges the steps by; 0: none. The caller sets it.
	GoalMicros float64 `json:"p99_goal_us,omitempty"`
	// Invalid says why the figures show something other than what was asked for, or is "".
	Invalid string `json:"invalid,omitempty"`
	// Incomplete says how the measurement was cut off; "": it was not.
	Incomplete string   `json:"incomplete,omitempty"`
	Notes      []string `json:"notes,omitempty"`
}

// Step is one rate, measured once.
type Step struct {
	Rate    float64 `json:"rate"` // of sending, a second; 0: a closed loop
	Round   int     `json:"round"`
	Seconds float64 `json:"seconds"`
	// Sent is the number of requests sent per second during the sending period.
	Sent float64 `json:"sent"`
	Figures
	// Unsent requests were due and never sent: target and program did not keep up. Percentiles count them, with the time
	// that they had waited at the end.
	Unsent int64 `json:"unsent"`
	// Late is how long after its intended time a request was sent.
	Late        Quantiles         `json:"late"`
	Percentiles []PercentilePoint `json:"percentiles"`
	Series      []Second          `json:"series"`
	Nodes       []Split           `json:"nodes"`
	Scenarios   []Split           `json:"scenarios,omitempty"` // of a mixed load
	// Beside is what the other load did meanwhile; nil without such a load.
	Beside *Split `json:"beside,omitempty"`
	// Limit and Window come from the latest answers. AdmissibleRate is what all limits together admit per second, if known.
	Limit          int64    `json:"told_limit"`
	Window         int64    `json:"told_window_seconds"`
	AdmissibleRate *float64 `json:"admissible_rate"`
	// CalmMicros is what an answer took on average while the targets had nothing else to do; 0: not known.
	CalmMicros float64 `json:"calm_us,omitempty"`
	// Client is what this program did meanwhile. HeldBack says why the program could not keep the step's rate, or is "".
	Client   ClientSide `json:"client"`
	HeldBack string     `json:"held_back,omitempty"`
	// Usage is what the nodes used meanwhile, as far as their operators' listeners are known.
	Usage []NodeUsage `json:"node_usage,omitempty"`
	// NodeMicros is their processor time for each request; 0: not known.
	NodeMicros float64 `json:"node_cpu_us,omitempty"`

	slower bool // answers took longer than those of an idle target, or that is not known
}

// Figures sum up requests.
type Figures struct {
	Requests int64 `json:"requests"`
	Admitted int64 `json:"admitted"`
	Refused  int64 `json:"refused"` // by a limit
	Failed   int64 `json:"failed"`
	// Throughput is admitted and refused requests per second.
	Throughput float64 `json:"throughput"`
	// Latency is that of admitted requests and of timeouts, from the intended time of sending; Service from sending.
	Latency Quantiles `json:"latency"`
	Service Quantiles `json:"service"`
	// Refusals and failures can be much quicker, so they have separate latencies.
	RefusedLatency Quantiles    `json:"refused_latency"`
	FailedLatency  Quantiles    `json:"failed_latency"`
	Errors         []ErrorCount `json:"errors"`
}

// Quantiles summarize a distribution of times.
type Quantiles struct {
	Count      int64   `json:"count"`
	MeanMicros float64 `json:"mean_us"`
	P50Micros  float64 `json:"p50_us"`
	P90Micros  float64 `json:"p90_us"`
	P99Micros  float64 `json:"p99_us"`
	P999Micros float64 `json:"p999_us"`
	MaxMicros  float64 `json:"max_us"`
}

// Typical returns the latencies that show how quick the target was. If nearly all answers were refusals, it returns theirs.
func (f *Figures) Typical() Quantiles { return *f.typical() }

func (f *Figures) typical() *Quantiles {
	if mostlyRefused(f.Admitted, f.Refused) {
		return &f.RefusedLatency
	}
	return &f.Latency
}

// ErrorCount is how often something failed. Kinds are connect, timeout, closed, protocol, and "status 503" and the like.
type ErrorCount struct {
	Kind    string `json:"kind"`
	Count   int64  `json:"count"`
	Example string `json:"example"` // the first
}

// Split is one node's or one scenario's part.
type Split struct {
	Name string `json:"name"`
	Figures
}

// PercentilePoint is a place on the curve of latencies.
type PercentilePoint struct {
	Percentile    float64 `json:"percentile"`
	LatencyMicros float64 `json:"latency_us"`
	ServiceMicros float64 `json:"service_us"`
}

// Second is what happened in one second, or in what was left of the last one. Requests count when their answer came.
type Second struct {
	Seconds   float64 `json:"t"` // its end, after the step's start
	Length    float64 `json:"length"`
	Admitted  int64   `json:"admitted"`
	Refused   int64   `json:"refused"`
	Failed    int64   `json:"failed"`
	P50Micros float64 `json:"p50_us"`
	P99Micros float64 `json:"p99_us"`
}

// Throughput returns the answers per second.
func (s *Second) Throughput() float64 {
	if s.Length <= 0 {
		return 0
	}
	return float64(s.Admitted+s.Refused) / s.Length
}

// Text returns the second as one line of progress.
func (s *Second) Text() string {
	return fmt.Sprintf("%5.0f s  %9s answers/s  p50 %9s  p99 %9s  refused %s  failed %s", s.Seconds, report.Rate(s.Throughput()), report.Millis(s.P50Micros), report.Millis(s.P99Micros),
		report.Count(s.Refused), report.Count(s.Failed))
}

func newReport(l *Load) *Report {
	r := &Report{
		Kind: report.KindLoad, Schema: report.SchemaReport, Provenance: report.NewProvenance(l.Command, l.Version, l.Commit), Targets: l.Targets, Scenario: l.Scenario, Mix: l.Mix,
		Loop: "closed", Concurrency: l.Concurrency, Addresses: l.Addresses, Distribution: l.Distribution,
		Limit: l.Limit, Window: l.Window, Seed: l.Seed, WarmupMillis: l.Warmup.Milliseconds(), Steps: []Step{},
	}
	if len(l.Rates) > 0 || l.MaxP99 > 0 {
		r.Loop = "open"
	}
	if l.Distribution == Zipf {
		r.ZipfExponent = l.ZipfExponent
	}
	return r
}

// failedHere says that requests failed for want of something in this program; nil: none did.
func (r *Report) failedHere() error {
	for i := range r.Steps {
		if slices.ContainsFunc(r.Steps[i].Errors, func(e ErrorCount) bool { return e.Kind == wire.KindProgram }) {
			return errors.New(r.Steps[i].HeldBack)
		}
	}
	return nil
}

// silent says which targets admitted nothing in any step, and failed at that: all refusals are what may have been asked
// for.
func (r *Report) silent() error {
	var errs []error
	for i, target := range r.Targets {
		var sent, admitted, failed int64
		example := ""
		for j := range r.Steps {
			n := &r.Steps[j].Nodes[i]
			sent, admitted, failed = sent+n.Requests, admitted+n.Admitted, failed+n.Failed
			if len(n.Errors) > 0 && example == "" {
				example = n.Errors[0].Kind + ": " + n.Errors[0].Example
			}
		}
		if admitted == 0 && (failed > 0 || sent == 0) {
			if (strings.HasSuffix(example, "EOF") || strings.HasPrefix(example, "status 400")) && errors.Is(apiclient.Explain(io.EOF, target), apiclient.ErrSecurePort) {
				example = apiclient.ErrSecurePort.Error()
			}
			errs = append(errs, fmt.Errorf("target %s admitted none of %d requests, and %d failed: %s", target, sent, failed, cmp.Or(example, "none was sent")))
		}
	}
	return errors.Join(errs...)
}

// WriteJSON writes the report for programs.
func (r *Report) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// DescribeCallers describes the keys, users and addresses that the requests were spread over.
func DescribeCallers(r *Report) string {
	var parts []string
	number := func(n int, one, many string) {
		if n == 1 {
			parts = append(parts, "1 "+one)
		} else if n > 1 {
			parts = append(parts, report.Count(int64(n))+" "+many)
		}
	}
	number(r.Keys, "key", "keys")
	number(r.Users, "user", "users")
	number(r.Addresses, "address", "addresses")
	if r.Addresses == 0 {
		parts = append(parts, "this machine's address")
	}
	if r.Distribution == Zipf {
		return strings.Join(append(parts, fmt.Sprintf("%s with exponent %v", Zipf, r.ZipfExponent)), ", ")
	}
	return strings.Join(append(parts, r.Distribution), ", ")
}

// WriteText writes the report for people.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", r.answer())
	report.WriteProvenance(&b, &r.Provenance, len(r.Targets))
	fmt.Fprintf(&b, "%s, %s loop, %s connections to each target, %s, seed %d\n\n", r.Scenario, r.Loop, report.Count(int64(r.Concurrency)), DescribeCallers(r), r.Seed)
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, row := range append([][]string{r.stepHead()}, r.stepRows()...) {
		fmt.Fprintln(t, strings.Join(row, "\t")+"\t")
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("lay out the report: %w", err)
	}
	fmt.Fprintf(&b, "\n%s\n", stepCaption)
	if m := r.Max; m != nil {
		m.writeText(&b)
	}
	for _, line := range r.Remarks() {
		fmt.Fprintln(&b, line)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

const stepCaption = `Latencies are in milliseconds, and begin when a request was due. "Late" is the part before sending, and "service" the rest.`

func (r *Report) stepHead() []string {
	return []string{"step", "of", "sent/s", "answers/s", "admitted", "refused", "failed", "unsent", "p50", "p90", "p99", "p99.9", "max", "service p99", "late p99"}
}

// stepRows are the table of steps, in text and on the page.
func (r *Report) stepRows() (rows [][]string) {
	for i := range r.Steps {
		s := &r.Steps[i]
		rows = append(rows, s.Figures.cells(r.stepName(i), "all", report.Rate(s.Sent), report.Count(s.Unsent), report.MillisNumber(s.Late.P99Micros)))
		for _, part := range []struct {
			name string
			of   *Quantiles
		}{{"refused", &s.RefusedLatency}, {"failed", &s.FailedLatency}} {
			if part.of.Count > 0 {
				rows = append(rows, append([]string{"", "the " + part.name, "", "", "", "", "", ""}, append(part.of.cells(), "", "")...))
			}
		}
		if s.Beside != nil {
			rows = append(rows, s.Beside.cells("", "beside: "+s.Beside.Name, "", "", ""))
		}
		for _, part := range [][]Split{s.Nodes, s.Scenarios} {
			for j := range part {
				if len(part) > 1 && r.Max == nil { // a search has too many steps for that
					rows = append(rows, part[j].cells("", part[j].Name, "", "", ""))
				}
			}
		}
	}
	return rows
}

func (f *Figures) cells(step, of, sent, unsent, late string) []string {
	row := []string{step, of, sent, report.Rate(f.Throughput), report.Count(f.Admitted), report.Count(f.Refused), report.Count(f.Failed), unsent}
	service := "–"
	if f.Service.Count > 0 {
		service = report.MillisNumber(f.Service.P99Micros)
	}
	return append(append(row, f.Latency.cells()...), service, late)
}

func (q *Quantiles) cells() []string {
	if q.Count == 0 {
		return []string{"–", "–", "–", "–", "–"}
	}
	return []string{report.MillisNumber(q.P50Micros), report.MillisNumber(q.P90Micros), report.MillisNumber(q.P99Micros), report.MillisNumber(q.P999Micros), report.MillisNumber(q.MaxMicros)}
}

// stepName tells a step from the others.
func (r *Report) stepName(i int) string {
	s := &r.Steps[i]
	name := "closed loop"
	if s.Rate > 0 {
		name = report.Rate(s.Rate) + "/s"
	}
	if r.Beside != nil && s.Beside == nil {
		name += " alone"
	} else if s.Beside != nil {
		name += " beside " + s.Beside.Name
	}
	if s.Round > 1 || r.Max == nil && len(r.Steps) > 0 && r.Steps[len(r.Steps)-1].Round > 1 {
		name += fmt.Sprintf(", round %d", s.Round)
	}
	return name
}

// Remarks returns what a reader must not miss: errors, and anything that makes the figures misleading.
func (r *Report) Remarks() []string {
	var lines []string
	if r.Incomplete != "" {
		lines = append(lines, "INCOMPLETE: "+r.Incomplete)
	}
	if r.Beside != nil {
		lines = append(lines, r.Beside.text())
	}
	for i := range r.Steps {
		s := &r.Steps[i]
		name := fmt.Sprintf("step %d", i+1)
		for _, n := range s.Nodes {
			for _, e := range n.Errors {
				lines = append(lines, fmt.Sprintf("FAILED: %s, %s: %s of %s requests, %s; the first: %s", name, n.Name, report.Count(e.Count), report.Count(n.Requests), e.Kind, e.Example))
			}
		}
		if r.Max == nil { // a search has drawn its own conclusions
			lines = append(lines, s.remarks(name)...)
		}
		if mostlyRefused(s.Admitted, s.Refused) {
			lines = append(lines, fmt.Sprintf("%s measured refusals: %s of %s responses came from an exhausted limit",
				name, report.Count(s.Refused), report.Count(s.Requests)))
		}
	}
	return append(lines, r.Notes...)
}

// remarks say whose limits the figures show.
func (s *Step) remarks(name string) (lines []string) {
	if s.stoodStill() {
		lines = append(lines, fmt.Sprintf("%s: this program was stalled for %s s, so the target is faster than these figures", name, report.Digits(s.Client.StoodStillMillis/1e3)))
	}
	switch {
	case s.HeldBack != "":
		lines = append(lines, fmt.Sprintf("%s: %s", name, s.HeldBack))
	case s.Unsent > 0 && s.slower && !s.stoodStill():
		lines = append(lines, fmt.Sprintf("OVERLOADED: %s: %s requests that were due were never sent", name, report.Count(s.Unsent)))
	case s.Unsent > 0:
		lines = append(lines, fmt.Sprintf("%s: %s requests that were due were never sent", name, report.Count(s.Unsent)))
	}
	return lines
}
