package quota_test

import (
	"fmt"
	"slices"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// seller is a shop whose terms change while calls run: the plan, the billing day, the refill and the grants. Proposals are late,
// lost and repeated, and nodes are killed or cut off. No counts are lost, so the final figures must be exact.
type seller struct {
	*shop
	billing calendar.Billing
	// If deposit is not 0, the balance begins with a grant of that size, which is spent first and covers all calls.
	deposit    int64
	paid       map[string]int64 // the grants that the log has taken, by reference
	mostRefill int64
}

// proLimit covers all calls of a schedule, and basicLimit few.
const proLimit, basicLimit = 100_000, 20

func runTerms(w *world) {
	s := &seller{shop: newShop(w), paid: map[string]int64{}, deposit: pick[int64](w.one(2), proLimit, 0)}
	w.level, w.wild, w.wildLeader = w.highestLevel(), false, false
	w.onPoll, w.onCommit = append(w.onPoll, s.poll), append(w.onCommit, s.checkBooks)
	s.terms.Policy = &rule.QuotaPolicy{Name: "yearly", NotifyAt: []int64{100}}
	s.setPlan(true)
	s.open()
	for ; w.ticks < 2*faultyTicks; s.step() {
		w.now += tickMillis
		s.trade()
	}
	s.rest()
	s.checkFigures()
	s.checkNotices()
}

func (s *seller) setPlan(pro bool) {
	s.yearLimit, s.terms.Plan = pick[int64](pro, proLimit, basicLimit), pick(pro, "pro", "basic")
}

func (s *seller) balance() *quota.Balance { return s.record(s.log.last(), credits).Balance }

// open creates the balance, sometimes with so many grants that further ones are pooled.
func (s *seller) open() {
	s.commitChange(&quota.BalanceChange{Create: true, LowAt: new(int64)})
	s.commit(func(rules *quota.Rules) {
		if s.deposit > 0 {
			s.payment("deposit", s.deposit)(rules)
		}
		for i := range pick(s.one(3), balance.MaxGrants, 0) {
			s.payment(fmt.Sprint("early ", i), 20)(rules)
		}
	})
}

func (s *seller) payment(reference string, amount int64) func(*quota.Rules) {
	c := s.dated(&quota.BalanceChange{Grant: &quota.NewGrant{Reference: reference, Amount: amount}})
	return func(rules *quota.Rules) {
		outcome := rules.ChangeBalance(c, simRoom)
		s.check(outcome == pick(s.paid[reference] == 0, quota.Done, quota.Repeated), "a payment of %d gets %q", amount, outcome)
		s.paid[reference] = amount
	}
}

// trade does one thing that the seller, the customer or a node may do.
func (s *seller) trade() {
	switch x, n := s.IntN(100), oneOf(s.world, s.nodes...); {
	case x < 8:
		s.references = append(s.references, fmt.Sprint(s.ticks))
		s.propose(s.payment(fmt.Sprint(s.ticks), pick[int64](s.deposit == 0 && s.one(3), -1, 1)*(1+s.Int64N(40))))
	case x < 13 && len(s.references) > 0:
		s.change(&quota.BalanceChange{Revoke: new(quota.GrantIDOf(credits, oneOf(s.world, s.references...)))})
	case x < 23 && s.deposit == 0:
		s.subscribe()
	case x < 30:
		s.setPlan(s.one(2))
	case x < 32:
		n.cut = !n.cut && !s.config.Available
	case x < 33 && !s.overages: // a killed node forgets the limit under which an unreported cost above its hold was admitted
		s.kill(n)
		s.start(n)
	case x < 43:
		s.openHold(s.order())
	case x < 65 && len(s.calls) > 0:
		if c := oneOf(s.world, s.calls...); c.process == nil {
			s.changeHold(c, &quota.HoldChange{Cost: c.cost})
		}
	default:
		s.call(n, s.order())
	}
}

// order returns a call that its plan covers.
func (s *seller) order() *call {
	c := s.newCall(1+s.Int64N(8), oneOf(s.world, credits, yearly))
	c.runFor, c.cost = s.IntN(30), s.Int64N(1+pick(s.overages && s.yearLimit == proLimit, 3*c.hold, c.hold))
	return c
}

// subscribe changes or cancels the monthly refill, or moves the billing day.
func (s *seller) subscribe() {
	f := quota.Refill{Amount: 10 + s.Int64N(60), Window: int64(calendar.Month), OfOwner: true}
	switch s.IntN(4) {
	case 0:
		f = quota.Refill{}
		s.change(&quota.BalanceChange{Clear: true})
	case 1:
		s.billing, _ = calendar.NewBilling(s.Int64N(32), oneOf(s.world, "Pacific/Auckland", "America/Los_Angeles"))
	}
	if s.billing != "" { // no period ends during a schedule, as one in UTC may
		s.mostRefill = max(s.mostRefill, f.Amount)
		s.change(&quota.BalanceChange{NewRefill: s.balance().PlanRefill(f, s.billing, s.now)})
	}
}

// checkBooks runs after each entry of the log.
func (s *seller) checkBooks() {
	s.endExpiredHolds()
	s.statement(nil)
	owed := s.record(s.log.last(), yearly).Owed
	s.check(owed == 0 || s.config.Available, "a debt of %d for admitted work", owed)
}

// rest ends the faults and all calls.
func (s *seller) rest() {
	s.calm = true
	for _, n := range s.nodes {
		n.cut, n.skew = false, 0
	}
	s.pause(2 * time.Second)
	s.now += 10_000 // all holds expire
	s.pause(2 * simDeadAfter)
	s.recount()
}

func (s *seller) checkFigures() {
	b, got := s.balance(), s.statement(s.up())
	s.check(got.Spent == s.spent[credits], "charge lost: %d was spent, and the statement is %+v", s.spent[credits], got)
	if s.estimates() {
		billed := s.record(s.log.last(), yearly).Period.Served
		s.check(billed == s.spent[yearly], "wrong invoice: the period has %d, and the calls have cost %d", billed, s.spent[yearly])
	}
	if s.deposit > 0 {
		left := b.Account.Find(quota.GrantIDOf(credits, "deposit")).Left
		s.check(left == s.deposit-got.Spent, "a revoked grant has paid %d that the first one covers", left-s.deposit+got.Spent)
	}
	var paid, refunded, refilled, kept, withdrawn int64
	for _, amount := range s.paid {
		paid, refunded = paid+max(amount, 0), refunded-min(amount, 0)
	}
	for _, key := range s.log.keys(s.log.last()) {
		if key[0] != quota.EntryPrefix {
			continue
		}
		switch e := decoded[quota.Entry](s.log, s.log.last(), []byte(key)); {
		case e.Kind == quota.EntryRefilled:
			refilled, kept = refilled+e.Amount, kept+e.Amount
		case e.Grant.Amount < 0:
			withdrawn += e.Amount
		case e.Kind == quota.EntryWithdrawn && e.Grant.ExpiresAt != 0:
			kept -= e.Amount
		}
	}
	s.check(got.Granted == paid+refilled && withdrawn == refunded, "wrong statement after payments of %d and refunds of %d: %+v", paid, refunded, got)
	s.check(kept <= s.mostRefill && got.Expired == 0, "a second refill: %d of %d, and %d has expired", kept, s.mostRefill, got.Expired)
}

// checkNotices refuses calls while a few units are left. The quota and the balance must each cause one notice.
func (s *seller) checkNotices() {
	s.commit(s.payment("last", s.balance().Account.Owed+1))
	s.yearLimit, s.terms.Plan = max(used(s.record(s.log.last(), yearly)), basicLimit)+2, "last"
	s.pause(time.Second)
	s.check(s.try(s.nodes[0], s.newCall(1, yearly)) == 0, "false 429 under a new plan")
	s.recount()
	s.notices, s.lows = nil, nil
	s.terms.Plan = "cancelled" // it admits nothing, so no period may name it
	for range 2 {
		for _, n := range s.nodes {
			s.check(s.try(n, s.newCall(s.yearLimit, yearly)) == rule.ReasonUsedUp, "over: the quota is not used up")
			s.check(s.try(n, s.newCall(2*proLimit, credits)) == rule.ReasonBalance, "overspent: the balance is not too low")
		}
		s.pause(2 * time.Second)
	}
	s.check(len(s.notices) == 1 && len(s.lows) == 1, "a cut-off has caused the notices %+v and %+v", s.notices, s.lows)
	periods := s.record(s.log.last(), yearly).Statements(yearly, s.book(), nil)
	s.check(slices.ContainsFunc(periods, func(p quota.Statement) bool { return p.Plan == "last" }), "no period has the plan: %+v", periods)
}
