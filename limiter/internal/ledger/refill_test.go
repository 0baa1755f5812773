package ledger_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

var dailyTokens = rule.Rule{Limit: 300, Window: 86_400, Algorithm: rule.TokenBucket, Burst: 300}

// A power cut can set a node's state back to before a restore. The node then applies that log entry a second time.
func TestRefill_IsObeyedOnce(t *testing.T) {
	t.Parallel()
	s := sim.RestingSim(1, 1, dailyTokens)
	n := s.Nodes[0]
	powerCut := func() {
		s.Kill(n)
		s.Advance(1000)
		s.Start(n, sim.StartReboot)
	}
	powerCut()
	pass(s, 5)
	before := n.Applied
	s.RestoreShares()
	pass(s, 1)
	if got, _ := exhaust(s, n); got != 300 {
		t.Fatalf("%d pass after the restore", got)
	}
	n.Applied, n.Late = before, true
	powerCut()
	s.Advance(3000)
	if got, _ := exhaust(s, n); got != 0 {
		t.Fatalf("%d pass after the second power cut", got)
	}
	n.Late = false
	pass(s, 5)
	if got, _ := exhaust(s, n); got != 0 || account(s) != "n0 window_lost 100;" {
		t.Errorf("%d pass after the node has caught up, and the account is %q", got, account(s))
	}
}

// For a second after a start, a node spends no tokens. A restore in that time counts all the same.
func TestRefill_RightAfterAStart(t *testing.T) {
	t.Parallel()
	s := sim.RestingSim(1, 1, dailyTokens)
	n := s.Nodes[0]
	for _, how := range []int{sim.StartReboot, sim.StartKeep} {
		s.Kill(n)
		s.Advance(1000)
		s.Start(n, how)
	}
	s.ReportLosses()
	s.RestoreShares()
	pass(s, 5)
	if got, _ := exhaust(s, n); got != 300 || account(s) != "" {
		t.Errorf("%d pass, and the account is %q", got, account(s))
	}
}

// An operator who follows the status restores the shares while the roster with the removed node still governs.
func TestRefill_RightAfterARemoval(t *testing.T) {
	t.Parallel()
	s := sim.New(1, sim.SimOptions{Nodes: 3, Slots: 64, Delay: 1, Buckets: []sim.SimBucket{{ID: rule.BucketID{1, 2, 3}, Rule: dailyTokens}}})
	s.Advance(100)
	s.Kill(s.Nodes[2])
	s.Members = []int{0, 1}
	s.CommitRoster()
	s.Adopt(s.Nodes[2], s.Nodes[1])
	s.HorizonAt(s.Now + 3_600_000)
	pass(s, 1)
	s.RestoreShares()
	pass(s, 20)
	if got, _ := exhaust(s, s.Nodes[0]); got != 300 || account(s) != "" {
		t.Errorf("%d pass, and the account is %q", got, account(s))
	}
}
