package allowance

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// newEstimated is newSold with requests whose costs are estimates.
func newEstimated(t *testing.T) *explained {
	x := newSold(t)
	x.charge.Estimate = true
	return x
}

// request sends a request to a node, and lets all nodes work until it is decided. It commits an admitted request.
func (x *explained) request(name string, cost int64) *Request {
	n, r := x.nodes[name], &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	r.Charge.Cost = cost
	for waits := n.Hold(x.now, r, true); waits; waits, _ = n.Poll(x.now, r) {
		x.now.Mono += int64(DefaultDrawWait) / 5
		for _, other := range []string{"a", "b", "c"} {
			x.catchUp(other)
			if s := x.nodes[other].Next(x.now); s != nil {
				x.commit(func(rules *quota.Rules) { x.must(rules.Sync(other, s)) })
				x.catchUp(other)
			}
		}
	}
	n.Commit(x.now, r)
	return r
}

// wantReason sends a request, and checks why it is refused. The reason 0 means that it passes.
func (x *explained) wantReason(name string, cost int64, want rule.Reason) *Request {
	x.t.Helper()
	r := x.request(name, cost)
	if r.Verdict.Reason != want {
		x.t.Fatalf("%d units at %s: got %+v, want the reason %d (%v)", cost, name, r.Verdict, want, want)
	}
	return r
}

func TestAdvance_IsOnNoInvoice(t *testing.T) {
	x := newEstimated(t)
	x.nodes["a"].Settle(x.now, x.take("a", 400), 7)
	x.take("a", 900)
	x.wantInvoice("03-01 04-01 7/1000 open+0")
	x.wantLeft(93, "04-01")
	x.want(7, 93, 0, "a", "b", "c")
	x.wantNotices()

	x.kill("a")
	x.wantInvoice("03-01 04-01 7/1000")
	x.wantLeft(993, "04-01")
	x.wantReason("b", 993, 0)

	x.start("b", nil)
	x.wantInvoice("03-01 04-01 7/1000")
	if got := x.history().Statements[0].InDoubt; got != 993 {
		t.Errorf("a lost node leaves %d units in doubt, want its advance of 993", got)
	}
}

func TestAdvance_CausesOnlyAShortRefusal(t *testing.T) {
	x := newEstimated(t)
	first := x.take("a", 480)
	x.take("b", 480)
	for _, name := range []string{"a", "c"} {
		if v := x.wantReason(name, 480, rule.ReasonRunning).Verdict; v.RetryAfter != 1 || v.Remaining != 40 {
			t.Errorf("%s: got %+v, want a wait of 1 s and 40 remaining", name, v)
		}
	}
	x.wantNotices()
	x.nodes["a"].Settle(x.now, first, 5)
	x.wantReason("c", 480, 0)
}

func TestAdvance_StaysInItsPeriod(t *testing.T) {
	for cost, want := range map[int64]string{
		30:  "03-01 04-01 30/1000, 04-01 05-01 800/1000",
		950: "03-01 04-01 950/1000, 04-01 05-01 800/1000",
	} {
		x := newEstimated(t)
		march := x.take("a", 900)
		x.goTo("04-01")
		x.nodes["a"].Settle(x.now, &x.wantReason("a", 1000, 0).Charge, 800)
		x.wantInvoice("03-01 04-01 0/1000 open+0, 04-01 05-01 800/1000 open+0")
		x.nodes["a"].Settle(x.now, march, cost)
		x.wantInvoice(want)
		x.wantLeft(200, "05-01")
	}
}

// The node dies after its first Sync, which has a draw for April, but no room for the cost of March.
func TestAdvance_KeepsItsPeriodOpenBehindOtherBookings(t *testing.T) {
	x := newEstimated(t)
	x.start("a", &File{ID: 100, Pages: []Page{NewPage(quota.MaxItems)}})
	x.sync("a")
	a := x.nodes["a"]
	a.MaxAllowances, a.MaxQuotas = DefaultMaxAllowances, DefaultMaxQuotas
	var running []*rule.Charge
	for i := range quota.MaxItems/2 + 1 {
		x.charge.Quota = rule.NewQuotaID("org", "month", x.charge.Rule, fmt.Append(nil, i))
		running = append(running, x.take("a", 1))
	}
	x.goTo("04-01")
	march := x.history().Record.Part
	x.reportAll()
	for _, c := range running {
		a.Settle(x.now, c, 700)
	}
	x.charge.Cost = 500
	a.Hold(x.now, &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}, true)
	x.sync("a")
	h := x.history()
	if _, final := h.Pending(march, h.Book.Recount); final || a.Journal.Len() != 1 {
		t.Errorf("March is final: %t, with %d bookings on their way; want false and 1", final, a.Journal.Len())
	}
}

func TestAdvance_ReportedAfterItsPeriodRefusesNothing(t *testing.T) {
	x := newEstimated(t)
	x.nodes["a"].Settle(x.now, x.take("a", 1), 1000)
	x.goTo("04-01")
	x.nodes["b"].Settle(x.now, x.take("b", 1), 1)
	x.catchUp("a")
	x.nodes["a"].Settle(x.now, &x.wantReason("a", 999, 0).Charge, 999)
	x.wantInvoice("03-01 04-01 1000/1000, 04-01 05-01 1000/1000")
}

func TestPeriods_AClosedOneTakesNoRefund(t *testing.T) {
	x := newSold(t)
	x.charge.Provisional = true
	running := x.take("a", 5)
	x.goTo("04-03")
	x.wantInvoice("03-01 04-01 5/1000, 04-01 05-01 0/1000")
	x.nodes["a"].Settle(x.now, running, 0)
	x.wantInvoice("03-01 04-01 5/1000, 04-01 05-01 0/1000")
}

func TestAdvance_MovesWithASlidingWindow(t *testing.T) {
	x := newExplained(t, rule.SlidingWindow)
	x.charge.Estimate = true
	x.take("a", 600)
	x.now.Millis += explainedDay / 4
	x.wantReason("a", 300, 0)
	x.wantReason("b", 101, rule.ReasonRunning)
}

func TestAdvance_StaysCoveredAfterAHighCost(t *testing.T) {
	x := newEstimated(t)
	x.take("a", 300)
	x.nodes["a"].Settle(x.now, x.take("a", 100), 400)
	x.sync("a")
	x.wantReason("b", 301, rule.ReasonRunning)
	x.wantReason("b", 300, 0)
}

func TestPeriods_OnlyAdmittedRequestsNameThePlan(t *testing.T) {
	x := newSold(t)
	wantTerms := func(after, want string) {
		t.Helper()
		x.reportAll()
		p := x.history().Statements[0]
		if got := fmt.Sprintf("%s %d/%d", p.Plan, p.Served, p.Limit); got != want {
			t.Errorf("after %s, the period has %q, want %q", after, got, want)
		}
	}
	x.charge.Terms.Plan = "pro"
	x.take("a", 500)

	x.charge.Terms.Plan = ""
	x.charge.Rule.Limit = 100
	x.wantReason("a", 100, rule.ReasonUsedUp)
	x.wantReason("b", 100, rule.ReasonUsedUp) // b has not seen the record yet
	wantTerms("refusals", "pro 500/1000")
	x.wantNotices("80% 500/100 03-01 04-01", "100% 500/100 03-01 04-01")

	x.charge.Cost = 20
	x.openHold()
	wantTerms("a refused hold", "pro 500/1000")

	x.commit(func(rules *quota.Rules) {
		x.must(rules.Import(&quota.NewImports(x.now.Millis, []rule.Charge{x.charge})[0]))
	})
	wantTerms("an import", "pro 520/1000")

	x.charge.Terms.Plan = "max"
	x.charge.Rule.Limit = 5000
	x.nodes["a"].Release(x.now, x.holdOnly("a"))
	wantTerms("a refusal by another limit", "pro 520/1000")
	x.wantReason("a", 1, 0)
	wantTerms("an admitted request", "max 521/5000")

	x.charge.Terms.Plan = "basic"
	x.charge.Rule.Limit = 600
	x.openHold()
	wantTerms("an admitted hold", "basic 521/600")
	x.wantNotices("80% 521/600 03-01 04-01")
}

// openHold asks the log to hold the charge.
func (x *explained) openHold() {
	part, _ := x.nodes["c"].PlanHold(x.now, &x.charge, x.now.Millis)
	hold := &quota.HoldChange{Organization: "org", TTL: 1000, Open: &quota.Hold{At: x.now.Millis, Parts: []quota.HoldPart{part}}}
	x.commit(func(rules *quota.Rules) { rules.ChangeHold(hold, 10) })
}

// holdOnly returns a request that the quota has admitted, and that other limits may still refuse.
func (x *explained) holdOnly(name string) *Request {
	r := &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	if x.nodes[name].Hold(x.now, r, true) {
		x.sync(name)
	}
	return r
}

func TestAdvance_AllocatesNothing(t *testing.T) {
	x := newEstimated(t)
	x.charge.Rule.Limit = 1e9
	x.take("a", 1000)
	n, r := x.nodes["a"], &Request{Charge: *x.take("a", 2)}
	allocations := testing.AllocsPerRun(100, func() {
		if n.Hold(x.now, r, false) || !n.Commit(x.now, r) {
			t.Fatalf("got %+v, want an admission", r.Verdict)
		}
		n.Settle(x.now, &r.Charge, 1)
	})
	if allocations != 0 {
		t.Errorf("a request allocates %v times, want 0", allocations)
	}
}

func TestBalance_AHoldOfAnEndedGrantBlocksNoOther(t *testing.T) {
	// The grant of March covers all but 50 units of the hold.
	const free = 950
	x := newSold(t)
	name := quota.BalanceName{Organization: "org", Policy: "credits", By: quota.ByOrganization}
	x.charge = rule.Charge{Quota: name.ID(), Rule: name.ID().Rule(0)}
	march := &quota.NewGrant{Reference: "march", Amount: 900, ExpiresAt: x.now.Millis + 1000}
	hold := &quota.Hold{Parts: []quota.HoldPart{{Item: quota.Item{Quota: name.ID(), Need: 950}}}}
	x.commit(func(rules *quota.Rules) {
		rules.ChangeBalance(&quota.BalanceChange{Name: name, Create: true}, 10)
		rules.ChangeBalance(&quota.BalanceChange{Name: name, Grant: march}, 10)
		rules.ChangeBalance(&quota.BalanceChange{Name: name, Grant: &quota.NewGrant{Reference: "paid", Amount: 1000}}, 10)
		rules.ChangeHold(&quota.HoldChange{Organization: "org", TTL: quota.MaxTTL, Open: hold}, 10)
	})
	x.goTo("03-11")
	x.wantReason("a", free+1, rule.ReasonHeld)
	x.nodes["b"].Settle(x.now, &x.wantReason("b", free, 0).Charge, free)
	x.reportAll()
	x.commit(func(rules *quota.Rules) { rules.ChangeHold(&quota.HoldChange{Organization: "org", Cost: 950}, 10) })
	if a := x.history().Record.Balance.Account; a.Spent != free+950 || a.Owed != 0 {
		t.Errorf("%d is spent and %d owed, want %d and 0", a.Spent, a.Owed, free+950)
	}
}

func TestNotices_IgnoreTheLimitOfAnOldRefusal(t *testing.T) {
	x := newEstimated(t)
	x.wantReason("a", 2000, rule.ReasonCost)
	x.charge.Rule.Limit = 1e6
	x.charge.Cost = 5000
	x.commit(func(rules *quota.Rules) {
		x.must(rules.Import(&quota.NewImports(x.now.Millis, []rule.Charge{x.charge})[0]))
	})
	x.wantNotices()
}

func TestPeriods_ANewPlanIsReportedAtOnce(t *testing.T) {
	x := newEstimated(t)
	x.take("a", 1)
	x.reportAll()
	x.charge.Terms.Plan = "pro"
	x.take("a", 1)
	x.sync("a")
	if got := x.history().Statements[0].Plan; got != "pro" {
		t.Errorf("the period has the plan %q, want pro", got)
	}
}

func TestAdvance_WithoutALeaderIsReservedAfterwards(t *testing.T) {
	for name, c := range map[string]struct {
		before  func(*explained)
		free    int64
		invoice string
	}{
		"a new quota":   {func(*explained) {}, 700, "03-01 04-01 200/1000"},
		"a known quota": {func(x *explained) { x.nodes["a"].Settle(x.now, x.take("a", 1), 1) }, 699, "03-01 04-01 201/1000"},
	} {
		t.Run(name, func(t *testing.T) {
			x := newEstimated(t)
			c.before(x)
			a, r := x.nodes["a"], &Request{Charge: x.charge}
			a.Available, a.Leaderless = true, func() bool { return true }
			r.Charge.Cost = 300
			if a.Hold(x.now, r, true) || !a.Commit(x.now, r) {
				t.Fatalf("got %+v, want an admission at once", r.Verdict)
			}
			a.Leaderless = nil
			x.reportAll()
			x.wantReason("b", c.free+1, rule.ReasonRunning)
			a.Settle(x.now, &r.Charge, 200)
			x.wantInvoice(c.invoice)
			x.wantReason("a", c.free+101, rule.ReasonUsedUp)
			x.wantReason("b", c.free+100, 0)
		})
	}
}
