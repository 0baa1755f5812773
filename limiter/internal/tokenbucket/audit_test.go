package tokenbucket_test

import (
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// tellAgain lets every node say of all its token buckets what it counts, once the others' clocks are known.
func tellAgain(s *sim.Sim) {
	for range 3 {
		for _, n := range s.Nodes {
			if !n.Up {
				continue
			}
			for i := range s.Buckets {
				sh := &n.Led.Shards[rule.ShardOf(&s.Buckets[i].ID)]
				if b := sh.Get(&s.Buckets[i].ID); b != nil {
					sh.MarkDirtyNormal(b)
				}
			}
		}
		s.Gossip()
		sim.Tick(s, 3)
	}
}

// The auditor sees too much admitted of a token bucket where a safeguard is switched off. (That it sees nothing where all are on,
// every schedule of the simulator holds.)
func TestAudit_FindsTokenOverAdmission_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("one goroutine for each; slow with the race detector")
	}
	for name, unsafely := range map[string]func(*ledger.Ledger){
		"lent tokens taken back":   sim.SwitchOff(rule.DonorWaits),
		"leases taken twice":       sim.SwitchOff(rule.LeaseOnce),
		"leases without an end":    sim.SwitchOff(rule.LeaseExpires),
		"token rosters at once":    sim.SwitchOff(rule.RostersOverlap),
		"packed without its loans": sim.SwitchOff(rule.PackTransfers),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			violations := 0
			for seed := uint64(1); seed <= 20_000; seed++ {
				p := sim.SceneSchedule(seed)
				p.Opt.Unsafely = unsafely
				s := p.Run(false)
				if sim.Kind(s.Failure) != "I1" {
					continue
				}
				violations++
				s.CalmNet()
				tellAgain(s)
				for _, n := range s.Nodes {
					if n.Up {
						if over := s.Audit(n); over > 0 {
							t.Logf("schedule %d: %d grains over; %d violations in all were looked at", seed, over, violations)
							return
						}
					}
				}
			}
			t.Fatalf("none of %d violations found", violations)
		})
	}
}

// tokenSim is a cluster at rest with one token bucket, whose nodes know each other's clocks.
func tokenSim(t *testing.T, nodes int, rl rule.Rule) *sim.Sim {
	t.Helper()
	s := sim.New(13, sim.SimOptions{Nodes: nodes, Slots: 8, Delay: 1, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}}})
	s.HorizonAt(s.Now + 3_600_000)
	sim.Tick(s, 1)
	for _, n := range s.Nodes {
		s.Attempt(n, s.One(0))
	}
	tellAgain(s)
	s.Advance(60_000) // full again
	for _, n := range s.Nodes {
		for p := range uint16(nodes) {
			if peer := n.Led.Peers.At(p); peer.ID != n.ID && peer.Bound.Load() == nil {
				t.Fatalf("%s does not know the clock of %s", n.ID, peer.ID)
			}
		}
	}
	return s
}

func tokensOf(s *sim.Sim, n *sim.SimNode) *table.Tokens {
	id := &s.Buckets[0].ID
	return n.Led.Shards[rule.ShardOf(id)].Get(id).Tokens
}

// What all nodes admit is summed up on each of them, and held against burst + rate · t exactly.
func TestAudit_SumsUpTokens(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 60, Window: 60, Algorithm: rule.TokenBucket, Burst: 30}
	for extra, want := range map[int64]bool{0: false, 3: true} {
		s := tokenSim(t, 3, rl)
		for range 40 {
			for _, n := range s.Nodes {
				n.Done = nil
				s.Attempt(n, s.One(0))
			}
			sim.Tick(s, 1)
		}
		// One admits more than it has.
		for range extra {
			tk := tokensOf(s, s.Nodes[0])
			tokenbucket.Count(tk, 1, rule.SpanOf(rl.Window).Nanos())
		}
		tellAgain(s)
		for _, n := range s.Nodes {
			b := n.Led.Shards[rule.ShardOf(&s.Buckets[0].ID)].Get(&s.Buckets[0].ID)
			if sim.Counting(b) != 3 {
				t.Fatalf("%s knows of %d nodes that count", n.ID, sim.Counting(b))
			}
			if s.Admitted < 30 {
				t.Fatalf("only %d admitted", s.Admitted)
			}
			over := s.Audit(n)
			if s.Failure != "" && !want {
				t.Fatal(s.Failure)
			}
			if s.Failure = ""; (over > 0) != want || over > uint64(extra*rule.Unit) {
				t.Errorf("%d too many: %s finds %d grains over", extra, n.ID, over)
			}
			if again := s.Audit(n); again != over {
				t.Errorf("found again: %d grains over after %d", again, over)
			}
			s.Failure = ""
		}
	}
}

// Tokens that a refund freed make the count inexact on the node that borrows them, and on the donor that gets them back.
func TestAudit_RefundedTokensAreMarked(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 1, Window: 60, Algorithm: rule.TokenBucket, Burst: 10}
	s := tokenSim(t, 2, rl)
	s.Advance(600_000)
	a, b := s.Nodes[0], s.Nodes[1]
	take := func(n *sim.SimNode, units int64) {
		t.Helper()
		before := s.Admitted
		s.Attempt(n, s.NewRequest([]int{0}, func(int64) int64 { return units }, false))
		sim.Tick(s, 10)
		if s.Admitted != before+1 {
			t.Fatalf("%d units at %s do not pass", units, n.ID)
		}
	}
	a.Done = nil
	take(a, 5)
	if tk := tokensOf(s, a); tk.Counted != 5 || tk.Inexact() {
		t.Fatalf("%d counted of 5 spent", tk.Counted)
	}
	s.Refund(a)
	if !tokensOf(s, a).Inexact() {
		t.Fatal("a refund leaves no mark")
	}
	take(b, 7) // two of them are refunded ones
	if !tokensOf(s, b).Inexact() {
		t.Error("who borrows refunded tokens is not marked")
	}
	s = tokenSim(t, 2, rl)
	s.Advance(600_000)
	a, b = s.Nodes[0], s.Nodes[1]
	b.Done = nil
	take(b, 2)
	s.Refund(b)
	var out wire.Outbox
	id := s.Buckets[0].ID
	h := wire.Header{Kind: wire.TypeLeaseAsk, Sender: rule.NodeHash(b.ID), Inc: b.Inc, Seq: 1 << 30, Clock: s.Now}
	a.Led.Receive(s.Instant(a), b.ID, wire.AppendLeaseAsk(nil, h, &wire.LeaseAsk{Receiver: rule.NodeHash(a.ID), TokenName: wire.TokenName{ID: id, Rule: rl}, Ask: 1 << 30, Want: 1000}), &out)
	h = wire.Header{Kind: wire.TypeLeaseEnd, Sender: rule.NodeHash(b.ID), Inc: b.Inc, Seq: 1<<30 + 1, Clock: s.Now}
	a.Led.Receive(s.Instant(a), b.ID, wire.AppendLeaseEnd(nil, h, &wire.LeaseEnd{Receiver: rule.NodeHash(a.ID), TokenName: wire.TokenName{ID: id, Rule: rl}, Ask: 1 << 30, Back: 1000, Flags: wire.FlagInexact}), &out)
	if !tokensOf(s, a).Inexact() {
		t.Error("who gets back what another had refunded is not marked")
	}
}
