package load

import (
	"encoding/json"
	"fmt"

	"github.com/HdrHistogram/hdrhistogram-go"

	"sluice/bench/wire"
)

// collector adds up what the lanes hold, second by second.
type collector struct {
	sum    *countSet
	fresh  *countSet               // between two seconds
	late   *hdrhistogram.Histogram // waits of requests that were never sent
	series []Second
	latest *hdrhistogram.Histogram // the latencies of the last second
}

func newCollector(g *generator) *collector {
	return &collector{sum: newCountSet(len(g.endpoints), len(g.scenarios)), fresh: newCountSet(len(g.endpoints), len(g.scenarios))}
}

// shortestSecond is the least length of a Second, in seconds.
const shortestSecond = 0.2

// since returns the seconds from the last collection until at.
func (c *collector) since(at float64) float64 {
	if n := len(c.series); n > 0 {
		return at - c.series[n-1].Seconds
	}
	return at
}

// collect takes what has been noted since the last time, up to at seconds after the start.
func (c *collector) collect(g *generator, at float64) *Second {
	for _, l := range g.lanes {
		l.take(c.fresh)
	}
	t := c.fresh.total()
	c.sum.merge(c.fresh)
	c.fresh.reset()
	c.latest = t.latency
	s := Second{Seconds: at, Admitted: t.admitted, Refused: t.refused, Failed: t.failed}
	s.Length = c.since(at)
	if latency, _ := t.typical(); latency.TotalCount() > 0 {
		s.P50Micros = micros(float64(latency.ValueAtQuantile(50)))
		s.P99Micros = micros(float64(latency.ValueAtQuantile(99)))
	}
	if s.Length < shortestSecond && len(c.series) > 0 {
		// The rest of a last second is too short for a rate: what it holds belongs to the second before.
		last := &c.series[len(c.series)-1]
		last.Seconds, last.Length = at, last.Length+s.Length
		last.Admitted, last.Refused, last.Failed = last.Admitted+s.Admitted, last.Refused+s.Refused, last.Failed+s.Failed
		last.P99Micros = max(last.P99Micros, s.P99Micros)
		return last
	}
	c.series = append(c.series, s)
	return &c.series[len(c.series)-1]
}

// maxOverdue is how many waits are noted one by one.
const maxOverdue = 100_000

// overdue notes the waits, until now, of requests from first up to end that were never sent.
func (c *collector) overdue(plan schedule, first, end, now int64) {
	c.late = newHistogram()
	stride := max((end-first)/maxOverdue, 1)
	for i := first; i < end; i += stride {
		// Within the bounds it cannot fail.
		_ = c.late.RecordValues(min(max(now-plan.at(i), 0), histogramHigh), min(stride, end-i))
	}
}

// step sums up.
func (c *collector) step(g *generator, rate float64, round int, run passed) *Step {
	total := c.sum.total()
	if c.late != nil {
		total.latency.Merge(c.late)
	}
	latency, service := total.typical()
	s := &Step{
		Rate: rate, Round: round, Seconds: run.span(), Unsent: run.unsent, Figures: figuresOf(total, run.span()),
		Late: quantilesOf(c.sum.late), Percentiles: curve(latency, service), Series: c.series,
		Limit: g.toldLimit.Load(), Window: g.toldWait.Load(), CalmMicros: g.calm, Client: run.client,
	}
	if run.sending > 0 {
		s.Sent = float64(s.Requests) / run.sending
	}
	s.slower = s.CalmMicros == 0 || micros(service.Mean()) > SlowerBy*s.CalmMicros
	s.HeldBack = s.heldBack()
	for i, t := range c.sum.nodes {
		s.Nodes = append(s.Nodes, Split{Name: g.endpoints[i].Base, Figures: figuresOf(t, run.span())})
	}
	for i, t := range c.sum.operations {
		s.Scenarios = append(s.Scenarios, Split{Name: g.scenarios[i].Name, Figures: figuresOf(t, run.span())})
	}
	if s.Limit > 0 && s.Window > 0 && g.load.subjects(g.material) > 0 {
		perSecond := float64(g.load.subjects(g.material)) * float64(s.Limit) / float64(s.Window)
		s.AdmissibleRate = &perSecond
	}
	return s
}

func figuresOf(t *counts, seconds float64) Figures {
	f := Figures{
		Requests: t.requests(), Admitted: t.admitted, Refused: t.refused, Failed: t.failed,
		Latency: quantilesOf(t.latency), Service: quantilesOf(t.service), Errors: t.list(),
		RefusedLatency: quantilesOf(t.refusals), FailedLatency: quantilesOf(t.failures),
	}
	if seconds > 0 {
		f.Throughput = float64(t.admitted+t.refused) / seconds
	}
	return f
}

// statusProblem is what an answer of an unwanted status says of itself, nothing secret.
func statusProblem(a wire.Answer) error {
	var p struct{ Code, Detail string }
	if json.Unmarshal(a.Body, &p) != nil || p.Code == "" {
		return fmt.Errorf("status %d", a.Status)
	}
	return fmt.Errorf("status %d %s: %s", a.Status, p.Code, p.Detail)
}
