package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"sluice/bench"
	"sluice/bench/internal/apiclient"
)

// measureRows fills in rows that have the same subject and load. The subject and all references take turns in the same rounds.
func (p *plan) measureRows(ctx context.Context, rows []row, home string) error {
	first := &rows[0]
	q := *p
	q.scenario = first.scenario
	if first.limit > 0 {
		q.limit, q.window = first.limit, first.window
	}
	if first.keys > 0 {
		q.keys = first.keys
	}
	if first.ownerLimits != "" {
		q.ownerLimits = first.ownerLimits
	}
	// Server i is the reference of row i. The subject comes last.
	last := len(rows)
	servers := make([]*server, last+1)
	for i := range servers {
		name, start := "subject", first.subject
		if i < last {
			name, start = "reference", rows[i].reference
		}
		s, err := q.startFor(ctx, first, start, filepath.Join(home, fmt.Sprint(name, i)))
		if err != nil {
			return fmt.Errorf("start the %s: %w", name, err)
		}
		defer s.stopAll()
		s.name = name
		servers[i] = s
	}
	subject := servers[last]
	if first.addresses > 0 {
		// What a server keeps once it is busy is not for addresses.
		q.flood = 1000
		if _, _, err := q.measure(ctx, subject); err != nil {
			return fmt.Errorf("warm the subject up: %w", err)
		}
	}
	q.flood = first.addresses
	before := subject.usage().Resident
	peers, err := q.takeTurns(ctx, first.Name, servers, func(s *server) (bench.PeerRound, error) {
		round, _, err := q.measure(ctx, s)
		return round, err
	})
	if err != nil {
		return err
	}
	for i := range rows {
		rows[i].Reference, rows[i].Subject = peers[i], peers[last]
	}
	if first.addresses > 0 {
		first.AddressBytes = float64(subject.usage().Resident-before) / max(addressesSeen(first), 1)
	}
	if first.atHalfLoad {
		if err := q.measureHalfLoad(ctx, rows, servers); err != nil {
			return err
		}
	}
	for i := range rows {
		rows[i].Failed = servers[i].failed + subject.failed
	}
	return nil
}

// startFor starts a server in a new directory, and gives it the credentials that the row's load needs.
func (p *plan) startFor(ctx context.Context, r *row, start starter, dir string) (*server, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make a directory: %w", err)
	}
	s, err := start(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	if len(s.keys) > 0 && r.scenario == "verify-jwt" {
		s.token = strings.Repeat("e30", 140) // as long as a real one
	}
	if s.load == nil && len(s.keys) == 0 && r.scenario != "verify-jwt" && r.addresses == 0 {
		if s.keys, err = makeKeys(ctx, s.api(), p); err != nil {
			s.stopAll()
			return nil, fmt.Errorf("make keys: %w", err)
		}
	}
	return s, nil
}

// takeTurns loads each server once in each round, and returns the servers' rounds. Each round begins with another server.
func (p *plan) takeTurns(ctx context.Context, title string, servers []*server, load func(*server) (bench.PeerRound, error)) ([]bench.Peer, error) {
	peers := make([]bench.Peer, len(servers))
	for i, s := range servers {
		peers[i] = bench.Peer{Name: s.name, Version: s.version}
	}
	for round := range p.rounds {
		for turn := range servers {
			at := (round + turn) % len(servers)
			s := servers[at]
			if err := p.awaitQuiet(ctx, servers); err != nil {
				return nil, err
			}
			began, others := time.Now(), cpuOf(servers)-s.usage().CPU
			measured, err := load(s)
			if err != nil {
				return nil, fmt.Errorf("measure the %s: %w", s.name, err)
			}
			others = cpuOf(servers) - s.usage().CPU - others
			fmt.Fprintf(p.stderr, "peers: %s: round %d of %d: %s: %.0f a second, while the waiting servers used %.2f cores\n",
				title, round+1, p.rounds, s.name, measured.Throughput, others.Seconds()/time.Since(began).Seconds())
			s.failed += measured.Failed
			peers[at].Rounds = append(peers[at].Rounds, measured)
		}
	}
	return peers, nil
}

// awaitQuiet waits until the servers together use less than a fifth of a core, but no longer than a round. Otherwise the work
// that one server has put off would slow down the next.
func (p *plan) awaitQuiet(ctx context.Context, servers []*server) error {
	const period = 300 * time.Millisecond
	for range p.duration / period {
		before := cpuOf(servers)
		if err := apiclient.Pause(ctx, period); err != nil {
			return err
		}
		if cpuOf(servers)-before < period/5 {
			break
		}
	}
	return nil
}

func cpuOf(servers []*server) (sum time.Duration) {
	for _, s := range servers {
		sum += s.usage().CPU
	}
	return sum
}

// addressesSeen estimates how many different addresses the subject saw. They are drawn evenly, and each round has its own.
func addressesSeen(r *row) (seen float64) {
	all := float64(r.addresses)
	for _, round := range r.Subject.Rounds {
		seen += all * (1 - math.Exp(-float64(round.Admitted+round.Refused)/all))
	}
	return seen
}
