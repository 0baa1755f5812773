package allowance

import (
	"testing"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

var (
	refilledName = quota.BalanceName{Organization: "org", Policy: "credits", By: quota.ByOrganization}
	monthly      = quota.Refill{Amount: 1000, Window: int64(calendar.Month)}
)

// newRefilled returns a balance of 1,000 a month, a minute before April. The nodes a and b have about 10 units each, and a has not
// reported 3 of the 4 that it has spent.
func newRefilled(t *testing.T) *explained {
	x := newSold(t)
	x.charge = rule.Charge{Quota: refilledName.ID(), Rule: refilledName.ID().Rule(0)}
	x.changeBalance(&quota.BalanceChange{Create: true, Refill: &monthly, Dates: monthly.Dates(x.now.Millis)})
	x.goToEve()
	x.pay("a", 1)
	x.pay("b", 1)
	x.reportAll()
	x.pay("a", 3)
	return x
}

func (x *explained) changeBalance(c *quota.BalanceChange) (outcome quota.Outcome) {
	c.Name = refilledName
	x.commit(func(rules *quota.Rules) { outcome = rules.ChangeBalance(c, 100) })
	return outcome
}

// pay spends units of a balance, and reports whether the request has waited for the log.
func (x *explained) pay(name string, cost int64) (waited bool) {
	x.t.Helper()
	n := x.nodes[name]
	before := n.Stats().Waits
	n.Settle(x.now, x.take(name, cost), cost)
	return n.Stats().Waits > before
}

// wantStatement compares the statement that the views of these nodes give.
func (x *explained) wantStatement(spent, expired, inDoubt, remaining int64, names ...string) {
	x.t.Helper()
	var views []quota.View
	for _, name := range names {
		views = append(views, x.view(name))
	}
	h := x.history()
	s, _ := h.Record.BalanceStatement(h.Book, x.now.Millis, views)
	figures := func(s balance.Statement) [5]int64 {
		return [5]int64{s.Spent, s.Expired, s.InDoubt, s.Remaining, s.Owed}
	}
	want := balance.Statement{Spent: spent, Expired: expired, InDoubt: inDoubt, Remaining: remaining}
	if figures(s) != figures(want) {
		x.t.Errorf("spent, expired, in doubt, remaining and owed are %v, want %v", figures(s), figures(want))
	}
}

func TestRefill_NoRequestWaits(t *testing.T) {
	x := newRefilled(t)
	x.passMidnight()
	if x.pay("a", 2) {
		t.Error("the first request of April waits")
	}
	x.wantStatement(7, 995, 0, 998, "a", "b")

	// Now the log has brought the refill before b has renewed.
	x.changeBalance(&quota.BalanceChange{Dates: monthly.Dates(x.now.Millis)})
	x.catchUp("b")
	if x.pay("b", 4) {
		t.Error("the first request at b waits")
	}
	x.reportAll()
	x.wantStatement(11, 995, 0, 994)
}

func TestRefill_EachMonthPaysItsOwnAfterAKill(t *testing.T) {
	x := newRefilled(t)
	x.passMidnight()
	x.pay("a", 2)
	x.goTo("05-02") // nothing changes the record in April
	x.kill("a")
	x.reportAll()
	x.wantStatement(7, 995+998, 0, 1000)
}

func TestRefill_RenewedUnitsAreNotGivenOutAgain(t *testing.T) {
	x := newRefilled(t)
	x.passMidnight()
	x.pay("a", 2)
	x.changeBalance(&quota.BalanceChange{Dates: monthly.Dates(x.now.Millis)})
	x.catchUp("c")
	r := &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	r.Charge.Cost = 999
	x.nodes["c"].Hold(x.now, r, true)
	x.sync("c")
	if r.Verdict.Outcome == rule.Admitted {
		t.Error("999 of 1,000 units pass at c, although a has spent 2")
	}
}

func TestRefill_ChangeBeforeMidnightHolds(t *testing.T) {
	for _, amount := range []int64{0, 5} {
		x := newRefilled(t)
		lower := quota.Refill{Amount: amount, Window: monthly.Window}
		x.changeBalance(&quota.BalanceChange{NewRefill: x.history().Record.Balance.PlanRefill(lower, "", x.now.Millis)})
		x.passMidnight()
		x.wantReason("a", amount+1, rule.ReasonBalance)
	}
}

func TestRefill_LateCancellationLeavesNoDebt(t *testing.T) {
	x := newRefilled(t)
	cancel := &quota.BalanceChange{NewRefill: x.history().Record.Balance.PlanRefill(quota.Refill{}, "", x.now.Millis)}
	x.passMidnight()
	x.pay("a", 2)
	if outcome := x.changeBalance(cancel); outcome != quota.Short {
		t.Errorf("a cancellation from before midnight gets %q, want %q", outcome, quota.Short)
	}
	x.reportAll()
	x.wantStatement(7, 995, 0, 998)
}

func TestRefill_LostNode(t *testing.T) {
	for _, afterMidnight := range []bool{false, true} {
		x := newRefilled(t)
		if afterMidnight {
			x.passMidnight()
		}
		h := x.history()
		lost := h.Record.AllowanceOf(h.Book.Holder("a").ID).Out
		x.commit(func(rules *quota.Rules) { rules.Remove("a") })
		delete(x.nodes, "a")
		x.passMidnight()
		x.pay("b", 1)
		x.reportAll()
		if afterMidnight {
			x.wantStatement(3, 998, lost, 999-lost)
		} else {
			x.wantStatement(3, 998-lost, lost, 999)
		}
	}
}

func TestRefill_ARunningRequestOfMarchBlocksNothingOfApril(t *testing.T) {
	x := newRefilled(t)
	x.take("a", 600)
	x.passMidnight()
	r := &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	r.Charge.Cost = 500
	if waits := x.nodes["b"].Hold(x.now, r, true); waits {
		x.sync("b") // a stays silent
	}
	if r.Verdict.Outcome != rule.Admitted {
		t.Errorf("500 of April's 1,000 units get %+v, want them admitted", r.Verdict)
	}
}

func TestRefill_MarchPaysForItsRunningRequest(t *testing.T) {
	x := newRefilled(t)
	stream := x.take("a", 50)
	x.passMidnight()
	x.pay("a", 2)
	x.nodes["a"].Settle(x.now, stream, 300)
	x.kill("a")
	x.reportAll()
	x.wantStatement(307, 695, 0, 998)
}

func TestRefill_AprilPaysWhatMarchLacks(t *testing.T) {
	x := newRefilled(t)
	stream := x.take("a", 50)
	x.passMidnight()
	x.pay("a", 2)
	x.nodes["a"].Settle(x.now, stream, 995+100)
	x.reportAll()
	x.wantStatement(1102, 0, 0, 898)
}

// The purchased credits have admitted the first request. But they are free from May on, because April's refill covers its hold.
func TestRefill_ARequestOverTwoEndsLeavesNoDebt(t *testing.T) {
	x := newRefilled(t)
	x.changeBalance(&quota.BalanceChange{Grant: &quota.NewGrant{Reference: "paid", Amount: 500}})
	x.catchUp("a")
	x.pay("a", 990)
	first := x.take("a", 400)
	x.passMidnight()
	x.pay("a", 2)
	x.goTo("05-02")
	x.changeBalance(&quota.BalanceChange{Dates: monthly.Dates(x.now.Millis)})
	x.catchUp("c")
	second := x.take("c", 1400)
	x.nodes["a"].Settle(x.now, first, 400)
	x.nodes["c"].Settle(x.now, second, 1400)
	x.reportAll()
	x.wantStatement(2797, 5+598, 0, 100)
}
