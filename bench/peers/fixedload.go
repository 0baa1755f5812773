package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/local"
)

// fixedLoad returns a load of so many checks a second, each with a random one of the stored keys.
func (p *plan) fixedLoad(targets []string, rate float64) load.Load {
	keys := make([]string, p.keys)
	for i := range keys {
		keys[i] = string(local.AppendKey(nil, i))
	}
	return load.Load{
		Targets: targets, Nodes: len(targets), Scenario: "verify-key", APIKeys: keys, Keys: p.keys, Distribution: p.distribution,
		Rates: []float64{rate}, Concurrency: p.concurrency, Warmup: -1,
		Duration: max(p.duration, time.Second), // the client takes no shorter one
	}
}

// sendFixed sends one round of a fixed load. That load stays below all limits, so a refusal counts as a failure.
func sendFixed(ctx context.Context, load load.Load) (compare.PeerRound, error) {
	report, err := load.Run(ctx)
	if err != nil {
		return compare.PeerRound{}, err
	}
	f := &report.Steps[0].Figures
	return compare.PeerRound{
		Throughput: f.Throughput, P50Micros: f.Typical().P50Micros, P99Micros: f.Typical().P99Micros,
		Admitted: f.Admitted, Failed: f.Failed + f.Refused,
	}, nil
}

// sendRounds sends the warm-up and all rounds at the plan's rate. There is no pause, so work that the nodes put off falls into the next
// round. begin is called when a round begins. If the round counts, the function that begin returns gets its admitted checks.
func (p *plan) sendRounds(ctx context.Context, s *server, begin func() (end func(checks int64))) error {
	offered := p.fixedLoad(s.targets, float64(p.rate))
	warmups := int((p.warmup + offered.Duration - 1) / offered.Duration)
	offered.Rounds = warmups + p.rounds
	var end func(int64)
	counted := 0
	offered.Progress = func(done load.Progress) {
		if done.Begun {
			end = begin()
		}
		if done.Step == nil {
			return
		}
		s.failed += done.Step.Failed + done.Step.Refused
		if done.Step.Round > warmups {
			end(done.Step.Admitted)
			counted++
		}
	}
	fmt.Fprintf(p.stderr, "peers: sending %d checks a second for %v\n", p.rate, time.Duration(offered.Rounds)*offered.Duration)
	_, err := offered.Run(ctx)
	if err == nil && counted == 0 {
		return errors.New("the machine is too busy to send a check")
	}
	return err
}

// halfLoad has the rounds of a row at half of the slowest server's capacity. Under full load, latency shows only the queue.
type halfLoad struct {
	Rate      float64      `json:"rate"`
	Reference compare.Peer `json:"reference"`
	Subject   compare.Peer `json:"subject"`
}

// measureHalfLoad adds a halfLoad to rows whose capacities are known.
func (p *plan) measureHalfLoad(ctx context.Context, rows []row, servers []*server) error {
	slowest := medianOf(rows[0].Subject.Rounds, throughputOf)
	for i := range rows {
		slowest = min(slowest, medianOf(rows[i].Reference.Rounds, throughputOf))
	}
	rate := slowest / 2
	peers, err := p.takeTurns(ctx, rows[0].Name+", at half load", servers, func(s *server) (compare.PeerRound, error) {
		load := p.fixedLoad(s.targets, rate)
		load.Warmup = cmp.Or(p.warmup, -1)
		return sendFixed(ctx, load)
	})
	if err != nil {
		return err
	}
	for i := range rows {
		rows[i].HalfLoad = &halfLoad{Rate: rate, Reference: peers[rows[i].referenceAt], Subject: peers[rows[i].subjectAt]}
	}
	return nil
}

func (h *halfLoad) print(w io.Writer, name string) {
	fmt.Fprintf(w, "%s, at %.0f a second: p50 %.0f us and p99 %.0f us; the reference has %.0f us and %.0f us\n", name, h.Rate,
		medianOf(h.Subject.Rounds, p50Of), medianOf(h.Subject.Rounds, p99Of), medianOf(h.Reference.Rounds, p50Of), medianOf(h.Reference.Rounds, p99Of))
}
