package sim

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
)

// A client uses very little of a large limit, while nodes are replaced and lose power. Loans get lost, and a restore gives back only
// shares. The client is never refused, and can still spend most of its limit in the end.
func TestLedger_LostLoansSpareALightClient(t *testing.T) {
	t.Parallel()
	const limit, part = 1_000_000, 10_000
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 21))
		s := LeaveSim(3, rule.Rule{Limit: limit, Window: 3600, Algorithm: windowAlgorithms[seed%2]})
		member := func() *SimNode { return s.Nodes[s.Members[rng.IntN(len(s.Members))]] }
		refused := 0
		use := func() {
			live(s, 2000)
			for _, i := range s.Members {
				refused += Btoi(s.await(s.Nodes[i], 1).Verdicts[0].Outcome != rule.Admitted)
			}
		}
		for range 12 {
			if n, heir := member(), member(); n != heir {
				s.Replace(t, n.Index, func(*SimNode) *SimNode { return heir })
			} else {
				s.Kill(n)
				s.Start(n, StartReboot)
				live(s, 2000)
				s.await(n, 1) // borrows, unless the node held all shares
				s.RestoreShares()
			}
			use()
		}
		left := 0
		for range limit / part {
			live(s, 100)
			left += part * Btoi(s.await(member(), part).Verdicts[0].Outcome == rule.Admitted)
		}
		if refused > 0 || left < limit*9/10 || s.Failure != "" {
			t.Errorf("seed %d: %d requests refused, and %d units left %s", seed, refused, left, s.Failure)
		}
	}
}

// grantSchedule lets a node get a grant after a roster change, and then lose power. The giver sends the grant again during a search.
// It returns the failure, or "".
func grantSchedule(seed uint64, off rule.Safeguards) string {
	rng := rand.New(rand.NewPCG(seed, 22))
	s := ClockSim(3, rule.Rule{Limit: 60, Window: 60, Algorithm: rule.SlidingWindow})
	s.opt.unheard = seed%2 == 0 // otherwise the spending that the node learns of would hide an excess
	s.opt.Unsafely = SwitchOff(off)
	spend := func(node, units int) {
		for range units {
			s.await(s.Nodes[node], 1)
			live(s, 50)
		}
	}
	live(s, 60_000) // past the first horizon
	s.Do(Step{Op: OpJoin, Node: 3})
	s.Do(Step{Op: OpJoin, Node: 4})
	for _, members := range [][]int{{0, 2, 3, 4}, {0, 1, 2, 3, 4}} {
		spend(0, rng.IntN(25))
		live(s, 4000)
		s.Members = members
		s.CommitRoster()
	}
	live(s, 1000*rng.Int64N(8))
	spend(rng.IntN(5), 60)
	s.Kill(s.Nodes[0])
	s.Start(s.Nodes[0], StartReboot)
	live(s, 8000)
	spend(0, 1)
	s.RestoreShares()
	for range 10 {
		spend(rng.IntN(5), 6)
	}
	return s.Failure
}

// A restore announces only a node's share, so the node's grants must not count twice.
func TestLedger_RestoreRepeatsNoGrant(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		if failure := grantSchedule(seed, 0); failure != "" {
			t.Errorf("seed %d: %s", seed, failure)
		}
	}
}

// A node that knows of lost shares only from the log refuses at once, and does not search for them.
func TestLedger_NoSearchForLostShares(t *testing.T) {
	t.Parallel()
	s := ClockSim(3, rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.FixedWindow})
	pass(s, 10_000)
	for _, n := range s.Nodes[:3] {
		s.Kill(n)
		s.Start(n, StartReboot)
	}
	pass(s, 10_000)
	s.Kill(s.Nodes[0])
	s.Do(Step{Op: OpJoin, Node: 3})
	pass(s, 10_000)
	began := s.Now
	if got := s.await(s.Nodes[3], 1).Verdicts[0]; got.Outcome != rule.Refused || s.Now != began {
		t.Errorf("the verdict is %+v after %d ms, want a refusal at once", got, s.Now-began)
	}
}
