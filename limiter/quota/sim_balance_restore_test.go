package quota_test

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// checkRestore restores the state after any entry into a new cluster. No node has reported for that backup, so all its allowances
// must be in doubt. The new cluster must give out exactly the rest.
func (s *shop) checkRestore() {
	b := &backup{log: s.log, index: 1 + s.IntN(s.log.last()), takenAt: rule.Forever}
	old := s.record(b.index, credits)
	s.onCommit, s.calls = nil, nil
	clear(s.spent)
	clear(s.covered)
	s.replaceCluster()
	if s.one(2) {
		s.spendBeforeRestore()
	}
	s.restore(b)
	from, got, out := &old.Balance.Account, &s.record(s.log.last(), credits).Balance.Account, int64(0)
	for _, a := range old.Allowances {
		out += a.Out
	}
	s.check(got.Granted == from.Granted && got.Spent == from.Spent+s.spent[credits], "wrong statement: %+v is restored as %+v", from, got)
	s.check(got.InDoubt == from.InDoubt+out || got.Left() == 0, "overspent: %+v with %d drawn is restored as %+v", from, out, got)

	s.expireHolds()
	s.change(new(quota.BalanceChange))
	s.pause(2 * simDeadAfter)
	after := s.statement(s.up())
	s.check(after.Held == 0, "stranded: %d stays held after a restore", after.Held)
	s.spent[credits], s.covered[credits] = after.Spent, 0
	s.checkLastUnit(after.Remaining)
	s.checkSlots()
}

// spendBeforeRestore gives the new cluster a balance of the same name, and spends some of it.
func (s *shop) spendBeforeRestore() {
	s.commitChange(&quota.BalanceChange{Create: true})
	s.commitChange(&quota.BalanceChange{Grant: &quota.NewGrant{Reference: "new", Amount: 50}})
	reason := s.try(oneOf(s.world, s.up()...), s.newCall(1+s.Int64N(10), credits))
	s.check(reason == 0, "stranded: a new cluster answers %v", reason)
	s.pause(2 * simDeadAfter)
}

// expireHolds sweeps the holds that the leader would find.
func (s *shop) expireHolds() {
	c := new(quota.Sweep)
	for _, key := range s.log.keys(s.log.last()) {
		if key[0] == quota.DuePrefix {
			_, id := quota.ParseDueKey([]byte(key))
			c.Holds = append(c.Holds, id)
		}
	}
	succeed(s.proposer(s.leaderSkew).DateSweep(c))
	s.commit(func(rules *quota.Rules) { succeed(rules.Sweep(c)) })
}
