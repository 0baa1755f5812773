package sim

import (
	"testing"

	"sluice/limiter/internal/rule"
)

// awaitOn sends one request for bucket b to n, and returns its verdict.
func (s *Sim) awaitOn(n *SimNode, b int) rule.Verdict {
	r := s.One(b)
	for s.Attempt(n, r); len(n.Waiting) > 0; {
		s.Advance(1)
	}
	s.Gossip()
	Tick(s, 2)
	return r.Verdicts[0]
}

// Clients spend some of their limits, and a node then loses its counters. After the restore, each gets the rest and no more.
func TestRestore_SubtractsKnownSpending(t *testing.T) {
	t.Parallel()
	for seed := range uint64(36) {
		rl := rule.Rule{Limit: 30, Window: 86_400, Algorithm: rule.FixedWindow + rule.Algorithm(seed%3)}
		rl.Burst = rl.Limit * int64(Btoi(rl.Algorithm == rule.TokenBucket))
		fault := []string{"lost disk", "power loss of one node alone", "removal"}[seed/3%3]
		if rl.Algorithm == rule.TokenBucket && fault != "lost disk" {
			continue // only the node's peers know what its tokens lacked, and only that node can use what they know
		}
		opt := SimOptions{Nodes: 3 - 2*Btoi(fault == "power loss of one node alone"), Slots: 256, Delay: 1, Whole: true, Full: int(seed % 2)}
		for i := range byte(5) {
			opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, []byte{i, byte(seed)}), rl})
		}
		s := New(seed, opt)
		live(s, 50)
		spent := []int64{0, rl.Limit, 1 + s.Rng.Int64N(29), 1 + s.Rng.Int64N(29), 1 + s.Rng.Int64N(29)}
		for b, units := range spent {
			sticky := s.Rng.IntN(2 * opt.Nodes) // half of the clients stay with one node, which then borrows
			for i := range int(units) {
				n := s.Nodes[i%opt.Nodes]
				if sticky < opt.Nodes {
					n = s.Nodes[sticky]
				}
				if v := s.awaitOn(n, b); v.Outcome != rule.Admitted {
					t.Fatalf("seed %d: request %d: %+v", seed, i, v)
				}
			}
		}
		live(s, 3000)
		n := s.Nodes[0]
		s.Kill(n)
		switch fault {
		case "lost disk":
			n.words = nil
			s.Start(n, StartReboot)
		case "removal":
			s.Do(Step{Op: OpRemove, Node: 0})
			s.Adopt(n, s.Nodes[1])
		default:
			n.synced = n.words // all records have reached the disk
			s.Start(n, StartReboot)
		}
		live(s, 60_000)
		s.RestoreShares()
		live(s, 3000)
		if fault == "lost disk" && rl.Algorithm != rule.TokenBucket {
			s.Restart(n) // the node does not forget what it has learned
			live(s, 3000)
		}
		for b, units := range spent {
			var got int64
			for i := range 2 * int(rl.Limit) {
				if m := s.Nodes[i%opt.Nodes]; m.Up && s.awaitOn(m, b).Outcome == rule.Admitted {
					got++
				}
			}
			// Parts of a token can lie on several nodes.
			if want := rl.Limit - units; got > want || got < want-min(rl.Burst, 1) || s.Failure != "" {
				t.Errorf("seed %d, %+v, %s: %d pass after %d %s", seed, rl, fault, got, units, s.Failure)
			}
		}
	}
}

// A node joins. A new client comes every 100 ms, and must get its whole burst at once. The simulator checks the busy client's limit.
func TestSwitch_JoinRefusesNoNewClient(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		rl := rule.Rule{Limit: 10, Window: []int64{10, 3600}[seed%2], Algorithm: rule.TokenBucket, Burst: 1 + int64(seed/2%2)}
		opt := SimOptions{Nodes: 2 + int(seed/4), Slots: 64, Delay: 1, Whole: true}
		for i := range byte(100) {
			opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, []byte{i, byte(seed)}), rl})
		}
		s := New(seed, opt)
		live(s, 50)
		s.Do(Step{Op: OpJoin, Node: opt.Nodes})
		from := s.Horizon
		live(s, from-s.Now-1500)
		for b := 1; b < len(s.Buckets); b++ {
			live(s, 100)
			s.awaitOn(s.Nodes[b%len(s.Nodes)], 0)
			for _, n := range s.Nodes {
				TakeSummary(s, n)
			}
			n := s.Nodes[s.Rng.IntN(len(s.Nodes))]
			for n.Led.Tokens.AwaitsSwitch(&rl, s.Instant(n)) {
				s.Advance(1)
			}
			for range rl.Burst {
				if v := s.awaitOn(n, b); v.Outcome != rule.Admitted || s.Failure != "" {
					t.Fatalf("seed %d, %+v, %d ms after the join: %+v %s", seed, rl, s.Now-from, v, s.Failure)
				}
			}
		}
	}
}
