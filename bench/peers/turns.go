package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/compare"
)

const (
	// quietCores is the most that a server may use during another's turn.
	quietCores = 0.1
	// A turn begins when all servers have used less than settledCores for settlePeriod. Reports of quotas take little more than
	// quietCores, and come in batches. So a higher bound or a shorter period would mistake a pause for their end.
	settledCores = 0.08
	settlePeriod = 4 * time.Second
	// maxSettling bounds the wait before a turn. A node reports 500 changed quotas a second, so 50,000 take 100 seconds.
	maxSettling = 3 * time.Minute
	// maxAttempts is how often a server gets its turn if the others keep disturbing it.
	maxAttempts = 3
)

// reading is a server's CPU time at one moment.
type reading struct {
	server *server
	at     time.Time
	cpu    time.Duration
}

func (s *server) read() reading { return reading{s, time.Now(), s.cpu()} }

func (s *server) cpu() time.Duration {
	if s.cpuClock != nil {
		return s.cpuClock()
	}
	return s.usage().CPU
}

func readAll(servers []*server) []reading {
	readings := make([]reading, len(servers))
	for i, s := range servers {
		readings[i] = s.read()
	}
	return readings
}

// cores returns how many cores the server has used since the reading.
func (r reading) cores() float64 {
	return (r.server.cpu() - r.cpu).Seconds() / time.Since(r.at).Seconds()
}

// work returns the CPU seconds that the server has used since the reading, without its idle cost.
func (r reading) work() float64 {
	return max(r.cores()-r.server.idle, 0) * time.Since(r.at).Seconds()
}

// busiest returns the most cores that one server has used since its reading, and reports whether all stayed below the bound.
func busiest(readings []reading, bound float64) (most float64, quiet bool) {
	quiet = true
	for _, r := range readings {
		cores := r.cores()
		most = max(most, cores)
		// A large cluster exceeds the bound with its heartbeats alone, and no wait would help.
		quiet = quiet && cores < max(bound, 1.5*r.server.idle)
	}
	return most, quiet
}

// measureIdle notes what s uses without any request. Call it before the first one, so that looking after counters counts as work.
func (p *plan) measureIdle(ctx context.Context, s *server) error {
	// Of two periods, the lower one is less likely to include the rest of the server's start.
	var cores [2]float64
	for i := range cores {
		before := s.read()
		if err := apiclient.Pause(ctx, min(p.duration/3, 2*time.Second)); err != nil {
			return err
		}
		cores[i] = before.cores()
	}
	s.idle = min(cores[0], cores[1])
	return nil
}

// settle waits until all servers have finished the work that their loads have left behind.
func (p *plan) settle(ctx context.Context, servers []*server) error {
	for began := time.Now(); time.Since(began) < maxSettling; {
		before := readAll(servers)
		if err := apiclient.Pause(ctx, min(p.duration/2, settlePeriod)); err != nil {
			return err
		}
		if _, quiet := busiest(before, settledCores); quiet {
			break
		}
	}
	return nil
}

// turns lets servers take turns at a load.
type turns struct {
	*plan
	title   string
	servers []*server
	load    func(*server) (compare.PeerRound, error)

	peers []compare.Peer // the results, in the order of servers
	ended []*reading     // the end of each server's latest turn; nil once that turn is charged
}

// takeTurns loads each server once in each round, and returns the servers' rounds. Each round begins with another server.
// The CPU time of a turn includes the server's work until its next turn.
func (p *plan) takeTurns(ctx context.Context, title string, servers []*server, load func(*server) (compare.PeerRound, error)) ([]compare.Peer, error) {
	t := turns{plan: p, title: title, servers: servers, load: load, ended: make([]*reading, len(servers))}
	for _, s := range servers {
		t.peers = append(t.peers, compare.Peer{Name: s.name, Version: s.version})
		if s.load == nil { // a server with its own load has had requests, and was measured before them
			if err := p.measureIdle(ctx, s); err != nil {
				return nil, err
			}
		}
	}
	for round := range p.rounds {
		for turn := range servers {
			if err := t.take(ctx, (round+turn)%len(servers)); err != nil {
				return nil, err
			}
		}
	}
	if err := p.settle(ctx, servers); err != nil {
		return nil, err
	}
	for at := range servers {
		t.charge(at)
	}
	return t.peers, nil
}

// take gives one server its turn. Some work begins minutes after its load, such as a recording of usage. If another server's work
// disturbs the turn, the turn is repeated, however fast it was.
func (t *turns) take(ctx context.Context, at int) error {
	s, peer := t.servers[at], &t.peers[at]
	others := slices.Delete(slices.Clone(t.servers), at, at+1)
	for attempt := 1; ; attempt++ {
		if err := t.settle(ctx, t.servers); err != nil {
			return err
		}
		t.charge(at)
		before, failed := readAll(others), s.failed
		measured, err := t.load(s)
		if err != nil {
			return fmt.Errorf("measure the server %q: %w", s.name, err)
		}
		ended := s.read()
		most, quiet := busiest(before, quietCores)
		s.failed += measured.Failed
		fmt.Fprintf(t.stderr, "peers: %s: round %d of %d: %s: %.0f a second, while the busiest other server used %.2f cores\n",
			t.title, len(peer.Rounds)+1, t.rounds, s.name, measured.Throughput, most)
		// A repeat would hide this turn's failures, or add addresses that no round accounts for.
		repeatable := attempt < maxAttempts && s.failed == failed && t.flood == 0
		if quiet || !repeatable {
			measured.OtherCores = most
			peer.Rounds, t.ended[at] = append(peer.Rounds, measured), &ended
			return nil
		}
	}
}

// charge adds what a server has done since its latest turn to the CPU time of that turn.
func (t *turns) charge(at int) {
	ended, rounds := t.ended[at], t.peers[at].Rounds
	if ended == nil {
		return
	}
	t.ended[at] = nil
	r := &rounds[len(rounds)-1]
	if r.ServerMicros == 0 { // the load does not measure CPU time
		return
	}
	// The warm-up has left a part of that work. It counts too, which errs against the server that puts work off.
	r.LaterMicros = 1e6 * ended.work() / float64(max(r.Admitted+r.Refused, 1))
	r.ServerMicros += r.LaterMicros
}
