package ledger_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

const (
	stepOwners     = 20_000
	checksPerRound = 250 // 5,000 a second
)

// steps is a cluster whose last node gets no requests. It measures how long each step of the ledgers takes.
type steps struct {
	now     rule.Instant
	ledgers []*ledger.Ledger
	rng     *rand.Rand
	rounds  int
	spent   map[string]time.Duration
	packets wire.Outbox
}

// BenchmarkSteps reports the nanoseconds that each step costs for one check. A check has a random key out of 20,000, and pays the
// key's rate and its owner's. "take" and "send" are what the answering node pays. "merge" and "sweep" are what each node pays,
// and "other_" marks the node without requests. One operation is one gossip round.
func BenchmarkSteps(b *testing.B) {
	for _, nodes := range []int{4, 7} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			s := newSteps(b, nodes)
			for range time.Minute / rule.DefaultGossipInterval {
				s.round(b)
			}
			clear(s.spent)
			for b.Loop() {
				s.round(b)
			}
			s.spent["merge"] /= time.Duration(nodes - 1)
			s.spent["sweep"] /= time.Duration(nodes - 1)
			for step, spent := range s.spent {
				b.ReportMetric(float64(spent)/float64(b.N*checksPerRound), step+"_ns")
			}
		})
	}
}

func newSteps(b *testing.B, nodes int) *steps {
	s := &steps{now: rule.Instant{Millis: sim.TestStart, Mono: 1}, rng: rand.New(rand.NewPCG(1, 1)), spent: map[string]time.Duration{}}
	var names []string
	for i := range nodes {
		names = append(names, fmt.Sprint("node", i))
	}
	for _, name := range names {
		records, _, _, err := table.LoadRecords(b.TempDir(), 4*stepOwners, "boot", 0)
		if err != nil {
			b.Fatal(err)
		}
		if err := records.LoadTenants(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { records.Unmap() })
		l := ledger.New(table.Config{Self: name, Inc: 1, SkewMillis: 1000, MaxBuckets: 1 << 20, Records: records})
		sim.Allow(l, s.now)
		l.SetState(rule.State{HorizonMillis: 1 << 50, Strict: true, Rosters: []rule.Roster{{Index: 1, Nodes: names}}})
		s.ledgers = append(s.ledgers, l)
	}
	return s
}

// measure adds the duration of work to a step of the ledger l.
func (s *steps) measure(l *ledger.Ledger, step string, work func()) {
	if l == s.ledgers[len(s.ledgers)-1] {
		step = "other_" + step
	}
	start := time.Now()
	work()
	s.spent[step] += time.Since(start)
}

// round plays the checks of one gossip interval, and then the background work that is due, as package limiter would.
func (s *steps) round(b *testing.B) {
	s.rounds++
	s.now.Millis += rule.DefaultGossipInterval.Milliseconds()
	s.now.Mono += rule.DefaultGossipInterval.Nanoseconds()
	s.measure(s.ledgers[0], "take", func() {
		for range checksPerRound {
			s.check(b)
		}
	})
	for _, l := range s.ledgers {
		s.gossip(l)
		if s.rounds%4 == 0 {
			s.measure(l, "sweep", func() { tidy(l, s.now) })
		}
		if s.rounds%40 == 0 {
			sim.Allow(l, s.now)
			if err := l.Records.Grow(); err != nil {
				b.Fatal(err)
			}
		}
	}
}

func (s *steps) check(b *testing.B) {
	var charges [2]rule.Charge
	var verdicts [2]rule.Verdict
	var out wire.Outbox
	owner := s.rng.Uint64N(stepOwners)
	for i, limit := range [...]int64{1e9, 1000} {
		charges[i] = rule.Charge{Rule: rule.Rule{Limit: limit, Window: 60, Algorithm: rule.SlidingWindow}, Cost: 1, Tenant: 7}
		binary.LittleEndian.PutUint64(charges[i].Bucket[8:], rule.Mix64(2*owner+uint64(i)))
	}
	l := s.ledgers[s.rng.IntN(len(s.ledgers)-1)]
	if o, _ := l.Take(s.now, charges[:], verdicts[:], nil, &out); o != rule.Admitted {
		b.Fatalf("got %+v, want the check to be admitted", verdicts)
	}
}

func (s *steps) gossip(from *ledger.Ledger) {
	s.packets.Data, s.packets.To = s.packets.Data[:0], s.packets.To[:0]
	s.measure(from, "send", func() {
		from.Gossip(s.now, rule.DefaultGossipBytes/20, func(peer uint16, packet []byte) {
			s.packets.Add(peer, func(data []byte) []byte { return append(data, packet...) })
		})
	})
	var out wire.Outbox
	for _, to := range s.ledgers {
		s.measure(to, "merge", func() {
			for _, p := range s.packets.To {
				if from.Peers.At(p.Peer).ID == to.Self {
					to.Receive(s.now, from.Self, s.packets.Data[p.Start:p.End], &out)
				}
			}
		})
	}
}

// tidy does what package limiter does after every fourth gossip round.
func tidy(l *ledger.Ledger, now rule.Instant) {
	for i := range l.Shards {
		sh := &l.Shards[i]
		l.Advance(sh, now.Millis)
		l.Tidy(sh, 4)
		l.PackIdle(sh, now.Mono, 8)
	}
}
