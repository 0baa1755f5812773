package compare

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// PeersReport is what several servers did with the same load on one machine, round after round in turn. Only ratios mean
// something: the servers share their cores with the program that measures.
type PeersReport struct {
	Kind       string            `json:"kind"`
	Schema     int               `json:"schema"`
	Provenance report.Provenance `json:"provenance"`
	Scenario   string            `json:"scenario"`
	// Concurrency is requests in flight, Seconds the length of a round, Keys what requests are spread over.
	Concurrency int     `json:"concurrency"`
	Seconds     float64 `json:"seconds"`
	Keys        int     `json:"keys"`
	// Reference and Subject are the peers that all are compared with.
	Reference string   `json:"reference"`
	Subject   string   `json:"subject"`
	Peers     []Peer   `json:"peers"`
	Notes     []string `json:"notes,omitempty"`
}

// Peer is one server.
type Peer struct {
	Name     string      `json:"name"`
	Describe string      `json:"describe"`
	Version  string      `json:"version,omitempty"`
	Rounds   []PeerRound `json:"rounds"`
}

// PeerRound is one round of one server.
type PeerRound struct {
	Throughput float64 `json:"throughput"`
	P50Micros  float64 `json:"p50_us"`
	P99Micros  float64 `json:"p99_us"`
	Admitted   int64   `json:"admitted"`
	Refused    int64   `json:"refused"`
	Failed     int64   `json:"failed"`
	// CPU time for each answer, of the server's processes and of this program; 0 if it is not known.
	ServerMicros float64 `json:"server_cpu_us,omitempty"`
	ClientMicros float64 `json:"client_cpu_us,omitempty"`
	// LaterMicros is the part of ServerMicros that the server used after the round's load had ended.
	LaterMicros float64 `json:"later_cpu_us,omitempty"`
	// OtherCores is the most that one of the waiting servers used during the load.
	OtherCores float64 `json:"other_cores,omitempty"`
}

func (r *PeersReport) find(name string) *Peer {
	for i := range r.Peers {
		if r.Peers[i].Name == name {
			return &r.Peers[i]
		}
	}
	return nil
}

// Ratios returns a's figure divided by b's for each round. A disturbance in a round affects both peers.
func Ratios(a, b *Peer, figure func(*PeerRound) float64) []float64 {
	var ratios []float64
	if a == nil || b == nil {
		return nil
	}
	for i := range min(len(a.Rounds), len(b.Rounds)) {
		over, under := figure(&a.Rounds[i]), figure(&b.Rounds[i])
		if over > 0 && under > 0 {
			ratios = append(ratios, over/under)
		}
	}
	return ratios
}

func throughputOf(r *PeerRound) float64 { return r.Throughput }

func p99Of(r *PeerRound) float64 { return r.P99Micros }

// samples are the peers' ratios to the reference.
func (r *PeersReport) samples() []Figure {
	var samples []Figure
	reference := r.find(r.Reference)
	for i := range r.Peers {
		p := &r.Peers[i]
		if p.Name == r.Reference {
			continue
		}
		name := fmt.Sprintf("%s, %s against %s", r.Scenario, p.Name, r.Reference)
		samples = append(samples, Figure{Name: name + ", answers/s", Higher: true, Values: Ratios(p, reference, throughputOf)},
			Figure{Name: name + ", p99", Values: Ratios(p, reference, p99Of)})
	}
	return samples
}

// table has a row for each peer.
func (r *PeersReport) table() report.Table {
	t := report.Table{
		Title: "Peers", Caption: "Medians of the rounds with the minimum and maximum; ratios by round. Latencies in milliseconds.",
		Head: []string{"", "answers/s", "÷ " + r.Reference, "p50", "p99", "p99 ÷ " + r.Reference, r.Subject + " ÷ this", "its p99 ÷ this", "refused", "failed"},
	}
	reference, subject := r.find(r.Reference), r.find(r.Subject)
	for i := range r.Peers {
		p := &r.Peers[i]
		var throughput, p50, p99 []float64
		var refused, failed int64
		for j := range p.Rounds {
			round := &p.Rounds[j]
			throughput, p50, p99 = append(throughput, round.Throughput), append(p50, round.P50Micros/1e3), append(p99, round.P99Micros/1e3)
			refused, failed = refused+round.Refused, failed+round.Failed
		}
		against := func(a, b *Peer, figure func(*PeerRound) float64) string {
			if a == b {
				return "1"
			}
			return stats.FormatSpread(stats.SpreadOf(Ratios(a, b, figure)))
		}
		t.Rows = append(t.Rows, []string{
			p.Name, fmt.Sprintf("%.0f", stats.SpreadOf(throughput).Median), against(p, reference, throughputOf),
			fmt.Sprintf("%.3f", stats.SpreadOf(p50).Median), fmt.Sprintf("%.3f", stats.SpreadOf(p99).Median), against(p, reference, p99Of),
			against(subject, p, throughputOf), against(subject, p, p99Of), fmt.Sprint(refused), fmt.Sprint(failed),
		})
	}
	return t
}

// answer returns the result in one sentence.
func (r *PeersReport) answer() string {
	var parts []string
	for i := range r.Peers {
		var rates []float64
		for _, round := range r.Peers[i].Rounds {
			rates = append(rates, round.Throughput)
		}
		if len(rates) > 0 {
			parts = append(parts, report.Rate(stats.SpreadOf(rates).Median)+" for "+r.Peers[i].Name)
		}
	}
	if len(parts) == 0 {
		return report.NothingMeasured
	}
	return "The responses a second were " + strings.Join(parts, ", ") + "."
}

// WriteJSON writes the report for programs.
func (r *PeersReport) WriteJSON(w io.Writer) error { return report.WriteJSON(w, r) }

// WriteText writes the report for people.
func (r *PeersReport) WriteText(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", r.answer())
	report.WriteProvenance(&b, &r.Provenance, 0)
	fmt.Fprintf(&b, "%s, closed loop of %d, %d keys, rounds of %.0fs\n\n", r.Scenario, r.Concurrency, r.Keys, r.Seconds)
	t := r.table()
	lines := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(lines, strings.Join(t.Head, "\t")+"\t")
	for _, row := range t.Rows {
		fmt.Fprintln(lines, strings.Join(row, "\t")+"\t")
	}
	if err := lines.Flush(); err != nil {
		return fmt.Errorf("lay out the report: %w", err)
	}
	fmt.Fprintf(&b, "\n%s\n", t.Caption)
	for i := range r.Peers {
		fmt.Fprintf(&b, "%s: %s\n", r.Peers[i].Name, strings.TrimSpace(r.Peers[i].Describe+" "+r.Peers[i].Version))
	}
	for _, note := range r.Notes {
		fmt.Fprintln(&b, note)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// WriteHTML writes the report as one page.
func (r *PeersReport) WriteHTML(w io.Writer) error {
	p := &report.Page{Title: "Sluice among its peers: " + r.Scenario, Answer: r.answer(), Remarks: r.Notes, Tables: []report.Table{r.table()}}
	p.AddProvenance(&r.Provenance, 0)
	p.AddFact("load", "closed loop of %d, %d keys, rounds of %.0f s in turn", r.Concurrency, r.Keys, r.Seconds)
	throughput := report.Chart{Title: "Throughput by round", XLabel: "round", YLabel: "responses a second"}
	tail := report.Chart{Title: "p99 by round", XLabel: "round", YLabel: "milliseconds", Y: report.Logarithmic}
	for i := range r.Peers {
		peer := &r.Peers[i]
		p.AddFact(peer.Name, "%s", strings.TrimSpace(peer.Describe+" "+peer.Version))
		a, b := report.Line{Name: peer.Name}, report.Line{Name: peer.Name}
		for j := range peer.Rounds {
			a.Points = append(a.Points, [2]float64{float64(j + 1), peer.Rounds[j].Throughput})
			b.Points = append(b.Points, [2]float64{float64(j + 1), peer.Rounds[j].P99Micros / 1e3})
		}
		throughput.Lines, tail.Lines = append(throughput.Lines, a), append(tail.Lines, b)
	}
	p.AddChart(throughput)
	p.AddChart(tail)
	return p.Write(w)
}
