package ledger_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

var dailyRules = []rule.Rule{
	{Limit: 300, Window: 86_400, Algorithm: rule.FixedWindow},
	{Limit: 300, Window: 86_400, Algorithm: rule.SlidingWindow},
	{Limit: 300, Window: 86_400, Algorithm: rule.TokenBucket, Burst: 300},
}

// pass lets some seconds go by on a cluster whose running nodes gossip and report their losses.
func pass(s *sim.Sim, seconds int) {
	for range 2 * seconds {
		s.Advance(500)
		s.Heartbeats()
		s.ReportLosses()
		for _, n := range s.Nodes {
			if n.Up {
				s.SendUpdates(n)
			}
		}
	}
	s.Advance(5)
}

// exhaust sends requests to a node until one is not admitted. It returns how many were, and the last verdict.
func exhaust(s *sim.Sim, n *sim.SimNode) (admitted int, last rule.Verdict) {
	for {
		r := s.One(0)
		for s.Attempt(n, r); len(n.Waiting) > 0; {
			s.Advance(1)
		}
		if r.Verdicts[0].Outcome != rule.Admitted {
			return admitted, r.Verdicts[0]
		}
		admitted++
	}
}

// account returns the reasons and percentages of the shortfalls.
func account(s *sim.Sim) (text string) {
	silent := func(id string) bool { return !s.Nodes[id[1]-'0'].Up }
	for _, f := range s.Log[len(s.Log)-1].Shortfalls(s.Buckets[0].Rule, s.Now, silent) {
		text += fmt.Sprintf("%s %s %d;", f.Node, f.Reason, f.Percent)
	}
	return text
}

func TestLoss_IsListedAndRestored(t *testing.T) {
	t.Parallel()
	powerCut := func(s *sim.Sim, n *sim.SimNode) {
		s.Kill(n)
		s.Advance(1000)
		s.Start(n, sim.StartReboot)
	}
	remove := func(s *sim.Sim, n *sim.SimNode, heir int) {
		s.Kill(n)
		s.Members = s.Members[:0]
		for i := range n.Index {
			s.Members = append(s.Members, i)
		}
		s.CommitRoster()
		s.Adopt(n, s.Nodes[heir])
	}
	for _, c := range []struct {
		name    string
		fault   func(s *sim.Sim)
		account string
		passes  int
	}{
		{"a power cut", func(s *sim.Sim) { powerCut(s, s.Nodes[2]) }, "n2 window_lost 33;", 200},
		{"a power cut on all", func(s *sim.Sim) {
			for _, n := range s.Nodes {
				powerCut(s, n)
			}
		}, "n0 window_lost 33;n1 window_lost 33;n2 window_lost 33;", 0},
		{"a removal", func(s *sim.Sim) { remove(s, s.Nodes[2], 1) }, "n2 window_lost 33;", 200},
		{"the removal of an heir", func(s *sim.Sim) {
			remove(s, s.Nodes[2], 1)
			remove(s, s.Nodes[1], 0)
		}, "n1 window_lost 33;n2 window_lost 33;", 100},
	} {
		for _, rl := range dailyRules {
			for _, cure := range []string{"restore", "reset"} {
				if cure == "reset" && rl.Algorithm == rule.TokenBucket {
					continue
				}
				t.Run(fmt.Sprint(c.name, rl.Algorithm, cure), func(t *testing.T) {
					s := sim.New(1, sim.SimOptions{Nodes: 3, Slots: 64, Delay: 1, Buckets: []sim.SimBucket{{ID: rule.BucketID{1, 2, 3}, Rule: rl}}})
					s.Advance(100)
					c.fault(s)
					s.HorizonAt(s.Now + 3_600_000)
					pass(s, 15)
					got, last := exhaust(s, s.Nodes[0])
					if got != c.passes || last.Reason != rule.ReasonLost || last.RetryAfter < 60 || last.Remaining != 0 {
						t.Errorf("%d pass, want %d; then %+v", got, c.passes, last)
					}
					if account(s) != c.account {
						t.Errorf("the account is %q, want %q", account(s), c.account)
					}
					pass(s, 2) // lent tokens are not filled, so let the leases end
					want := 300
					if cure == "reset" {
						s.CommitReset(0)
					} else {
						s.RestoreShares()
						want -= got
					}
					pass(s, 5)
					if got, last = exhaust(s, s.Nodes[0]); got != want || last.Reason != rule.ReasonUsedUp {
						t.Errorf("afterwards %d pass, want %d; then %+v", got, want, last)
					}
					if cure == "restore" && account(s) != "" {
						t.Errorf("the account is still %q", account(s))
					}
					if s.Failure != "" {
						t.Error(s.Failure)
					}
				})
			}
		}
	}
}

// A restore does not cover what a node loses later.
func TestLoss_AfterARestore(t *testing.T) {
	t.Parallel()
	for _, rl := range dailyRules {
		s := sim.RestingSim(1, 1, rl)
		n := s.Nodes[0]
		restart := func(how int) {
			s.Kill(n)
			s.Advance(1000)
			s.Start(n, how)
			pass(s, 5)
		}
		restart(sim.StartReboot)
		s.RestoreShares()
		pass(s, 1)
		restart(sim.StartKeep)
		if got, _ := exhaust(s, n); got != 300 || account(s) != "" {
			t.Errorf("%+v: %d pass after a restart, and the account is %q", rl, got, account(s))
		}
		restart(sim.StartReboot)
		if got, _ := exhaust(s, n); got != 0 || account(s) != "n0 window_lost 100;" || s.Failure != "" {
			t.Errorf("%+v: %d pass after a second power cut, and the account is %q %s", rl, got, account(s), s.Failure)
		}
	}
}

func TestLoss_OutOfReach(t *testing.T) {
	t.Parallel()
	for _, rl := range dailyRules {
		s := sim.RestingSim(1, 3, rl)
		s.Kill(s.Nodes[2])
		pass(s, 5)
		first, _ := exhaust(s, s.Nodes[0]) // a request may spend its whole wait on the dead node
		got, last := exhaust(s, s.Nodes[0])
		if got += first; got != 200 || last.Outcome != rule.Refused || last.Reason != rule.ReasonSilent || last.RetryAfter != 1 || account(s) != "n2 nodes_silent 33;" {
			t.Errorf("%+v: with a node down %d pass, then %+v, and the account is %q", rl, got, last, account(s))
		}
		s.Kill(s.Nodes[1])
		pass(s, 5)
		if _, last = exhaust(s, s.Nodes[0]); last.Outcome != rule.Undecided || last.Reason != rule.ReasonUnreachable {
			t.Errorf("%+v: a node that hears no peer answers %+v", rl, last)
		}
	}
}

// inheritLoan returns an heir without a share. It has the unused rest of a loan from a node that has spent 10 units.
func inheritLoan(t *testing.T, s *sim.Sim) *sim.SimNode {
	t.Helper()
	borrower := s.AddNode()
	s.Start(borrower, sim.StartKeep)
	s.Members = append(s.Members, borrower.Index)
	s.CommitRoster()
	pass(s, 1)
	for range 10 {
		for s.Attempt(borrower, s.One(0)); len(borrower.Waiting) > 0; {
			s.Advance(1)
		}
	}
	heir := s.Replace(t, borrower.Index, func(joined *sim.SimNode) *sim.SimNode { return joined })
	pass(s, 5)
	return heir
}

// A node without a share hands over the unused rest of a loan. Its heir spends that, and then forgets it in a power cut.
func TestLoss_RestoreGivesNoInheritedLoanTwice(t *testing.T) {
	t.Parallel()
	for _, rl := range dailyRules[:2] {
		s := sim.LeaveSim(1, rl)
		heir := inheritLoan(t, s)
		if exhaust(s, heir); s.Admitted != 300 {
			t.Fatalf("%+v: %d pass before the power cut, want 300", rl, s.Admitted)
		}
		s.Kill(heir)
		s.Advance(1000)
		s.Start(heir, sim.StartReboot)
		pass(s, 5)
		listed := account(s)
		s.RestoreShares()
		pass(s, 1)
		if got, _ := exhaust(s, heir); got != 0 || listed != "" {
			t.Errorf("%+v: %d more pass after a restore of %q, want none", rl, got, listed)
		}
	}
}

// The heir's records survive its restart, so a restore has no reason to end the loan.
func TestLoss_RestoreKeepsTheLoanOfAnHeirWithRecords(t *testing.T) {
	t.Parallel()
	for _, rl := range dailyRules[:2] {
		s := sim.LeaveSim(1, rl)
		heir := inheritLoan(t, s)
		s.Kill(heir)
		s.Advance(1000)
		s.Start(heir, sim.StartKeep)
		pass(s, 5)
		s.RestoreShares()
		pass(s, 1)
		if exhaust(s, heir); s.Admitted != 300 {
			t.Errorf("%+v: %d pass, want 300", rl, s.Admitted)
		}
	}
}
