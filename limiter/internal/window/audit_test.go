package window_test

import (
	"fmt"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

// aftermath lets the updates about a violation spread, as it does in a cluster that lives on, and returns what the auditors found.
func aftermath(s *sim.Sim) (found uint64) {
	s.CalmNet()
	for range 2 {
		for _, n := range s.Nodes {
			if n.Up {
				s.SendUpdates(n)
			}
		}
		sim.Tick(s, 3)
	}
	for _, n := range s.Nodes {
		if n.Up {
			found = max(found, s.Audit(n))
		}
	}
	return found
}

// The auditor sees a limit exceeded where a safeguard is switched off. (That it sees none where all are on, every schedule of the
// simulator holds.) Of what goes wrong at restarts it sees the windows that follow.
func TestAudit_FindsOverAdmission_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("one goroutine for each; slow with the race detector")
	}
	for name, unsafely := range map[string]func(*ledger.Ledger){
		"growth used at once":         sim.SwitchOff(rule.ShareOfEachWindow),
		"parts ahead not counted":     sim.SwitchOff(rule.CountSubwindowsAhead),
		"cells added up":              sim.SwitchOff(rule.MergeByMaximum),
		"newest roster, no horizon":   sim.SwitchOff(rule.ObeyHorizon),
		"windows before the start":    sim.SwitchOff(rule.RememberPastStarts),
		"answer before the debit":     sim.SwitchOff(rule.DebitFirst),
		"no record of what was spent": sim.SwitchOff(rule.WriteRecords),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			violations := 0
			for seed := uint64(1); seed <= 4000; seed++ {
				p := sim.RandomSchedule(seed)
				p.Opt.Unsafely = unsafely
				p.Opt.Calm, p.Opt.Ending = false, false
				s := p.Run(false)
				if sim.Kind(s.Failure) != "I1" {
					continue
				}
				violations++
				if over := aftermath(s); over > 0 {
					t.Logf("schedule %d: %d grains over; %d violations in all were looked at", seed, over, violations)
					return
				}
			}
			t.Fatalf("none of %d violations found", violations)
		})
	}
}

// auditSim is a cluster at rest with one bucket, at the beginning of a window.
func auditSim(nodes int, rl rule.Rule) *sim.Sim {
	s := sim.New(11, sim.SimOptions{Nodes: nodes, Slots: 64, Delay: 1,
		Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}}})
	w := rl.Window * 1000
	s.Now = w * (s.Now/w + 3)
	s.HorizonAt(s.Now + 10*w)
	sim.Tick(s, 1)
	return s
}

// audited are the audits of all nodes, summed up.
func audited(s *sim.Sim) (a table.AuditStats) {
	for _, n := range s.Nodes {
		s.Audit(n)
		for i := range n.Led.Shards {
			st := &n.Led.Shards[i].Stats.Audit
			a.Over += st.Over
			a.Windows += st.Windows
			a.Inexact += st.Inexact
			a.Contested += st.Contested
			a.Unused += st.Unused
		}
	}
	return a
}

func TestAudit_Unused(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
		for _, c := range []struct {
			name   string
			split  bool // nodes cannot lend
			asks   int  // at the first node
			unused uint64
			nodes  uint64 // that refuse somebody
		}{
			{name: "not used up", asks: 8},
			{name: "used up", asks: 12, nodes: 1},
			{name: "two thirds out of reach", split: true, asks: 6, nodes: 1, unused: 2 * window.Million / 3},
		} {
			t.Run(fmt.Sprintf("%d/%s", alg, c.name), func(t *testing.T) {
				t.Parallel()
				rl := rule.Rule{Limit: 9, Window: 10, Algorithm: alg}
				s := auditSim(3, rl)
				if c.split {
					for _, other := range []int{1, 2} {
						s.Cut[[2]int{0, other}], s.Cut[[2]int{other, 0}] = true, true
					}
				}
				for range c.asks {
					s.Attempt(s.Nodes[0], s.One(0))
					sim.Tick(s, 30)
				}
				s.Gossip()
				sim.Tick(s, 10_000)
				s.Advance(3000)
				got := audited(s)
				// In 254ths of the limit.
				if got.Over != 0 || got.Contested != c.nodes || got.Unused+window.Million/window.RefusedSteps < c.unused || got.Unused > c.unused {
					t.Errorf("got %+v, want %d contested with %d unused", got, c.nodes, c.unused)
				}
				if got.Windows == 0 || got.Inexact != 0 {
					t.Errorf("got %+v: windows were not summed up", got)
				}
			})
		}
	}
}

// What may be taken back, or cannot be told from the totals, is left out.
func TestAudit_LeavesOut(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 9, Window: 60, Algorithm: rule.FixedWindow}
	for name, do := range map[string]func(s *sim.Sim){
		"a refund":      func(s *sim.Sim) { s.Refund(s.Nodes[0]) },
		"another limit": func(s *sim.Sim) { s.Buckets[0].Rule.Limit = 20 },
		"a restart":     func(s *sim.Sim) { s.Nodes[0].Up = false; s.Start(s.Nodes[0], sim.StartKeep) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := auditSim(2, rl)
			s.Advance(10_000)
			s.Attempt(s.Nodes[0], s.One(0))
			do(s)
			s.Attempt(s.Nodes[0], s.One(0))
			sim.Tick(s, 5)
			s.Gossip()
			sim.Tick(s, 5)
			b := s.Nodes[1].Led.Shards[rule.ShardOf(&s.Buckets[0].ID)].Get(&s.Buckets[0].ID)
			if b == nil {
				t.Fatal("no news has come")
			}
			a := window.Sum(b, s.Nodes[1].Led.View.Load(), b.Span.At(s.Now))
			if !a.Inexact || a.Used == 0 {
				t.Errorf("the other node sums up %+v", a)
			}
		})
	}
}

// Units that a refund freed stay inexact, however many nodes they pass.
func TestAudit_RefundedUnitsAreMarked(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 2, Window: 60, Algorithm: rule.FixedWindow}
	s := auditSim(2, rl)
	for range 2 {
		s.Attempt(s.Nodes[0], s.One(0))
		sim.Tick(s, 5)
	}
	if s.Admitted != 2 {
		t.Fatalf("%d admitted, want all 2", s.Admitted)
	}
	s.Gossip() // both units are known to be used at the first node
	sim.Tick(s, 5)
	s.Refund(s.Nodes[0])
	// The update about the refund is lost, but the ask of the other node is not.
	s.Nodes[0].Led.Updates(s.Instant(s.Nodes[0]), 1<<20, wire.TypeUpdates, func([]byte) {})
	id := &s.Buckets[0].ID
	b := s.Nodes[1].Led.Shards[rule.ShardOf(id)].Get(id)
	b.Peers[0].Subwindows[0].Used, b.Peers[0].Subwindows[0].Net = 0, -1000 // it believes that there is something to ask for
	s.Attempt(s.Nodes[1], s.One(0))
	sim.Tick(s, 30)
	b = s.Nodes[1].Led.Shards[rule.ShardOf(id)].Get(id)
	b.Peers[0].Subwindows[0].Used, b.Peers[0].Inexact = 2*rule.Unit, 0 // as the last update said
	if s.Admitted != 3 {
		t.Fatalf("%d admitted, want the refunded unit to move", s.Admitted)
	}
	if w := b.Find(b.Span.At(s.Now)); w == nil || !w.Inexact {
		t.Errorf("the refunded unit is spent in %+v, which is not marked", w)
	}
	if over := s.Audit(s.Nodes[1]); over != 0 {
		t.Errorf("%d grains over", over)
	}
}

// A node refunds a unit and leaves before its next update. The unit is spent again, and the leaver's last update still counts it.
func TestAudit_RefundBeforeALeave(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
		for _, way := range []string{"spent by the heir", "lent", "lent in a repeated cell"} {
			s := auditSim(3, rule.Rule{Limit: 3, Window: 60, Algorithm: alg})
			leaver, heir, other := s.Nodes[0], s.Nodes[1], s.Nodes[2]
			s.Drain(0)
			s.Gossip()
			sim.Tick(s, 5)
			other.Late = true // it does not learn of the leave
			s.Refund(leaver)
			sim.Depart(s, leaver)
			sim.HandOff(s, leaver, heir, false)
			sim.CommitLeave(s, leaver, 0)
			s.Kill(leaver)
			s.Advance(20_000)
			if way != "spent by the heir" {
				lendUnit(s, heir, other, way != "lent")
			}
			s.Drain(0)
			audited(s)
			s.SendUpdates(heir)
			s.SendUpdates(other)
			sim.Tick(s, 5)
			if a := audited(s); s.Admitted != 4 || a.Over != 0 {
				t.Errorf("algorithm %d, %s: %d of 4 admitted, %d grains over", alg, way, s.Admitted, a.Over)
			}
			s.Advance(120_000)
			s.Drain(0)
			id := &s.Buckets[0].ID
			b := heir.Led.Shards[rule.ShardOf(id)].Get(id)
			if a := window.Sum(b, heir.Led.View.Load(), b.Grid().At(s.Now)); a.Inexact || a.Used == 0 {
				t.Errorf("algorithm %d, %s: a later window is not audited: %+v", alg, way, a)
			}
		}
	}
}

// lendUnit makes asker borrow a unit of the first bucket. If lost is set, the answer is lost and the donor resends its transfers.
func lendUnit(s *sim.Sim, donor, asker *sim.SimNode, lost bool) {
	id, rl := &s.Buckets[0].ID, s.Buckets[0].Rule
	l, n := asker.Led, rule.GridOf(&rl).At(s.Now)
	sh := &l.Shards[rule.ShardOf(id)]
	peer, _ := l.Peers.Find(donor.ID)
	b := sh.Get(id)
	var ask, cells wire.Outbox
	l.Windows.SendAsk(sh, l.View.Load(), b, peer, &wire.AskMessage{BucketName: l.Windows.WireName(b, n), Limit: rl.Limit, Want: rule.Unit}, s.Instant(asker), &ask)
	s.Cut[[2]int{donor.Index, asker.Index}] = lost
	s.Transmit(asker, &ask)
	sim.Tick(s, 3)
	if clear(s.Cut); lost {
		donor.Led.Windows.ResendTransfers(donor.Led.Shards[rule.ShardOf(id)].Get(id), n, s.Instant(donor), &cells)
		s.Transmit(donor, &cells)
		sim.Tick(s, 3)
	}
}

// Whatever a member claims, the auditor neither fails nor wraps around: it believes it.
func TestAudit_AbsurdClaims(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 10, Window: 60, Algorithm: rule.SlidingWindow}
	s := auditSim(40, rl)
	s.Attempt(s.Nodes[0], s.One(0))
	l := s.Nodes[0].Led
	id := s.Buckets[0].ID
	n := rule.GridOf(&rl).At(s.Now)
	for _, from := range s.Nodes[1:] {
		h := wire.Header{Kind: wire.TypeUpdates, Sender: rule.NodeHash(from.ID), Inc: 1, Seq: 1 << 40, Clock: s.Now}
		name := wire.BucketName{ID: id, Rule: rule.Rule{Window: 60, Algorithm: rule.SlidingWindow}, N: n}
		c := wire.Counters{Limit: rule.MaxLimit}
		for age := range int64(wire.SentSubwindows) {
			c.Set(age, rule.MaxWireUnit, rule.MaxWireUnit)
		}
		var out wire.Outbox
		l.Receive(s.Instant(s.Nodes[0]), from.ID, wire.AppendCounters(wire.AppendBucket(append(wire.AppendHeader(nil, h), 1), &name), &c), &out)
	}
	sh := &l.Shards[rule.ShardOf(&id)]
	l.Audit(sh, sh.Get(&id))
	if got := sh.Stats.Audit.Over; got < 1<<60 {
		t.Errorf("%d grains over, want all that was claimed", got)
	}
}
