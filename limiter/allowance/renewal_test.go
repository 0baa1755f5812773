package allowance

import (
	"fmt"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// tick adds an entry to the log that only moves its time.
func (c *crowd) tick() {
	c.nodes[0].Recount()
	c.pass(0)
}

func TestRenewal_NoRequestWaitsAfterMidnight(t *testing.T) {
	const customers = 60
	c := newCrowd(t, 10_000, DefaultMaxAllowances)
	c.pass(12 * time.Hour)
	for shift := range 3 {
		c.round(customers, shift)
	}
	c.pass(12*time.Hour - 2*time.Minute)
	var items int
	c.onSync = func(s *quota.Sync) { items += len(s.Items) }
	for shift := range 3 {
		c.round(customers, shift)
	}
	for range 4 {
		c.pass(20 * time.Second)
	}
	if items > 2*3*customers {
		t.Errorf("%d requests before midnight cause %d items, want at most a draw and a report for each", 3*customers, items)
	}

	c.pass(time.Minute)
	// The first request moves the log's time.
	if cost := c.round(customers, 0); cost.Waits != 1 || cost.Syncs > 2 {
		t.Errorf("%d requests after midnight wait, with %d Syncs; want 1", cost.Waits, cost.Syncs)
	}
	c.wantAllReturned(customers, 1)
}

func TestRenewal_ReportAtMidnightLeavesAnAllowance(t *testing.T) {
	const customers = 60
	c := newCrowd(t, 10_000, DefaultMaxAllowances)
	c.pass(24*time.Hour - time.Minute)
	c.round(customers, 0)
	c.pass(time.Minute) // the first node builds its reports before the log's time has passed midnight
	if cost := c.round(customers, 0); cost.Waits > 0 {
		t.Errorf("%d of %d customers wait after midnight, want none", cost.Waits, customers)
	}
	c.wantAllReturned(customers, 1)
}

func TestRenewal_OffersHaveSuccessors(t *testing.T) {
	c := newCrowd(t, 10_000, DefaultMaxAllowances)
	c.pass(24*time.Hour - time.Second)
	c.round(300, 0)
	c.now.Millis += time.Minute.Milliseconds() // no routine item has been sent
	if cost := c.round(300, 1); cost.Waits > 3*DefaultMany {
		t.Errorf("%d of 300 customers wait at their second node, want at most the %d from before the offers", cost.Waits, 3*DefaultMany)
	}
}

func TestRenewal_QuietCustomerTiesUpNothing(t *testing.T) {
	c := newCrowd(t, 10_000, DefaultMaxAllowances)
	c.pass(22 * time.Hour)
	c.round(2, 0)
	for day := range 3 {
		c.pass(time.Hour + 59*time.Minute)
		c.round(1, 0)
		c.pass(2 * time.Second)
		if active, quiet := len(c.record(0).Allowances), len(c.record(1).Allowances); active != 2 || quiet > 1 {
			t.Errorf("day %d: the active customer has %d allowances and the quiet one %d, want 2 and at most 1", day, active, quiet)
		}
		c.pass(time.Minute)
		c.tick()
		c.pass(time.Hour)
		c.pass(30 * time.Second)
		c.pass(30 * time.Second)
		if r, n := c.record(0), c.nodes[0]; len(r.Allowances) != 0 || n.Len() != 0 || len(n.tenants.free) != 64 {
			t.Errorf("day %d: an hour later, %d entries, %d of 64 free file records and %+v are left", day, n.Len(), len(n.tenants.free), r.Allowances)
		}
		c.pass(21*time.Hour - time.Minute - 2*time.Second)
	}
}

// newEve is newSold a minute before April. The nodes a and b have drawn ahead, and a has not reported 3 of its 4 units.
func newEve(t *testing.T) *explained {
	x := newSold(t)
	x.goToEve()
	x.take("a", 1)
	x.take("b", 1)
	x.take("a", 3)
	return x
}

// goToEve moves the clocks to a minute before April.
func (x *explained) goToEve() {
	x.goTo("03-31")
	x.now.Millis += explainedDay - time.Minute.Milliseconds()
	x.commit(func(*quota.Rules) {})
	for name := range x.nodes {
		x.catchUp(name)
	}
}

// passMidnight moves the log's time into April.
func (x *explained) passMidnight() {
	x.now.Mono += int64(time.Minute)
	x.goTo("04-01")
}

// takeLocally is take for a request that must not wait.
func (x *explained) takeLocally(name string, cost int64) {
	x.t.Helper()
	before := x.nodes[name].Stats().Waits
	x.take(name, cost)
	if x.nodes[name].Stats().Waits != before {
		x.t.Errorf("%d units at %s wait for the log", cost, name)
	}
}

func TestRenewal_InvoicesAfterAKill(t *testing.T) {
	for _, reset := range []bool{false, true} {
		t.Run(fmt.Sprint("reset ", reset), func(t *testing.T) {
			x := newEve(t)
			x.passMidnight()
			x.takeLocally("a", 7)
			x.want(7, 993, 0, "a", "b", "c")
			x.want(0, 990, 10, "b", "c")
			if reset {
				x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
			}
			x.kill("a")
			x.wantInvoice("03-01 04-01 5/1000, 04-01 05-01 7/1000")
		})
	}
}

func TestRenewal_SilentNodeKeepsBothPeriodsOpen(t *testing.T) {
	x := newEve(t)
	x.passMidnight()
	x.takeLocally("a", 7)
	a := x.nodes["a"]
	delete(x.nodes, "a")
	x.wantInvoice("03-01 04-01 1/1000 open+11, 04-01 05-01 0/1000 open+10")
	x.goTo("05-02")
	x.take("b", 2)
	x.nodes["a"] = a
	x.kill("a")
	x.wantInvoice("03-01 04-01 5/1000, 04-01 05-01 7/1000, 05-01 06-01 2/1000")
}

func TestRenewal_LostNode(t *testing.T) {
	for afterMidnight, left := range map[bool]int64{false: 1000, true: 990} {
		x := newEve(t)
		if afterMidnight {
			x.passMidnight()
		}
		x.start("a", nil)
		x.sync("a")
		x.reportAll()
		x.passMidnight()
		x.wantLeft(left, "05-01")
		x.want(0, left, 1000-left, "a", "b", "c")
	}
}

func TestRenewal_UsedUpQuota(t *testing.T) {
	x := newSold(t)
	x.take("a", 1000)
	x.reportAll()
	x.goToEve()
	if v := x.refusal("a"); v.Reason != rule.ReasonUsedUp {
		t.Fatalf("got %+v, want the refusal of a quota that is used up", v)
	}
	x.reportAll()
	x.passMidnight()
	x.takeLocally("a", 1)
}

// refusal returns the verdict for a request of one unit that must neither wait nor pass.
func (x *explained) refusal(name string) rule.Verdict {
	x.t.Helper()
	r := &Request{Charge: x.charge}
	r.Charge.Cost = 1
	if waits := x.nodes[name].Hold(x.now, r, false); waits || r.Verdict.Outcome != rule.Refused {
		x.t.Fatalf("a request at %s waits: %t, and gets %+v; want a refusal", name, waits, r.Verdict)
	}
	return r.Verdict
}

func TestRenewal_LowerLimitHolds(t *testing.T) {
	x := newEve(t)
	x.charge.Rule.Limit = 15 // below the two successors together
	x.passMidnight()
	x.take("a", 5)
	x.reportAll()
	x.take("b", 10)
	x.reportAll()
	x.refusal("a")
	x.refusal("b")
}

func TestRenewal_NewBillingDayHolds(t *testing.T) {
	x := newEve(t)
	x.moveAnchor(15)
	x.charge.Terms.Billing = "" // the request has begun before the change
	x.passMidnight()
	x.take("a", 2)
	x.wantInvoice("03-01 04-15 7/1000")
}

func TestRenewal_NewBillingDayPutsSuccessorsOff(t *testing.T) {
	x := newEve(t)
	delete(x.nodes, "a")
	x.moveAnchor(15)
	x.passMidnight()
	x.commit(func(rules *quota.Rules) { rules.Remove("a") })
	x.wantInvoice("03-01 04-15 1/1000")
}

// The status and the log say how many quotas a lost node has taken with it.
func TestRenewal_SuccessorOfAUsedUpQuotaIsCounted(t *testing.T) {
	x := newSold(t)
	x.take("a", 1000)
	x.reportAll()
	x.goToEve()
	x.refusal("a")
	x.reportAll()
	wantCounted := func(when string, want int64) {
		t.Helper()
		if got := x.history().Book.Holder("a").Allowances; got != want {
			t.Errorf("%s, the node has units of %d quotas, want %d", when, got, want)
		}
	}
	wantCounted("before midnight", 1)
	x.passMidnight()
	x.takeLocally("a", 1)
	x.reportAll()
	wantCounted("after the renewal", 1)
	x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
	wantCounted("after a reset", 0)
}

func TestRenewal_BillingDayThatComesTooLate(t *testing.T) {
	x := newEve(t)
	eve := x.now.Millis
	x.passMidnight()
	x.takeLocally("a", 7)
	x.now.Millis = eve // the change was planned before midnight
	x.moveAnchor(15)
	x.passMidnight()
	x.wantInvoice("03-01 04-15 5/1000, 04-15 05-15 7/1000")
}

func TestRenewal_EndsIfTheLogsTimeFalls(t *testing.T) {
	x := newEve(t)
	x.goTo("04-30")
	x.now.Millis += explainedDay - time.Minute.Milliseconds() // so the item with the renewal draws ahead again
	x.takeLocally("a", 7)
	x.now.Mono += 2 * reportAfter
	s := x.nodes["a"].Next(x.now)
	x.goTo("03-31")
	x.commit(func(rules *quota.Rules) { x.must(rules.Sync("a", s)) })
	if h := x.history(); h.Record.SuccessorOf(h.Book.Holder("a").ID) != nil {
		t.Errorf("the node keeps its successor, and would stay in April: %+v", h.Record.Allowances)
	}
	x.reportAll()
	x.take("a", 2)
	x.wantInvoice("03-01 04-01 14/1000")
}
