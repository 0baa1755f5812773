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
