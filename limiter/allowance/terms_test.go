package allowance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// newSold returns an owner's quota of 1,000 a month, on 10 March 2027.
func newSold(t *testing.T) *explained {
	x := newExplained(t, rule.FixedWindow)
	x.charge.Rule.Window = int64(calendar.Month)
	x.charge.Quota = rule.NewQuotaID("org", "month", x.charge.Rule, []byte("acme"))
	x.charge.Terms = rule.Terms{Policy: &rule.QuotaPolicy{Name: "month", NotifyAt: []int64{100, 80}}, Subject: rule.Subject{Organization: "org", Owner: "acme"}}
	x.goTo("03-10")
	return x
}

// goTo moves the clocks and the log's time to a day of 2027.
func (x *explained) goTo(day string) {
	at, err := time.Parse(time.DateOnly, "2027-"+day)
	x.must(err)
	x.now.Millis = at.UnixMilli()
	x.commit(func(*quota.Rules) {})
	for name := range x.nodes {
		x.catchUp(name)
	}
}

// reportAll lets all nodes report what they know.
func (x *explained) reportAll() {
	for range 6 {
		x.now.Mono += scanEvery
		for _, name := range slices.Sorted(maps.Keys(x.nodes)) {
			x.catchUp(name)
			if s := x.nodes[name].Next(x.now); s != nil {
				x.commit(func(rules *quota.Rules) { x.must(rules.Sync(name, s)) })
			}
		}
	}
}

func (x *explained) kill(name string) { x.start(name, &x.nodes[name].File) }

func (x *explained) history() *quota.History {
	h := &quota.History{Quota: x.charge.Quota}
	h.Book, _ = quota.Decode[quota.Book](x.newest.Get(quota.BookKey()))
	h.Record, _ = quota.Decode[quota.Record](x.newest.Get(quota.RecordKey(h.Quota)))
	for _, key := range slices.Sorted(maps.Keys(x.newest)) {
		if key[0] == quota.PeriodPrefix {
			s, _ := quota.DecodeStatement([]byte(key), x.newest[key])
			h.Statements = append(h.Statements, s)
		}
	}
	h.Statements = h.Record.Statements(h.Quota, h.Book, h.Statements)
	return h
}

func dayOf(ms int64) string { return time.UnixMilli(ms).UTC().Format("01-02") }

// wantInvoice asks for a recount, and checks the periods.
func (x *explained) wantInvoice(want string) {
	x.t.Helper()
	mark := x.history().Book.Recount
	x.nodes["c"].Recount()
	x.reportAll()
	h, got := x.history(), []string{}
	for _, s := range h.Statements {
		from, until := s.Bounds()
		line := fmt.Sprintf("%s %s %d/%d", dayOf(from), dayOf(until), s.Served, s.Limit)
		if inDoubt, final := h.Pending(s.Part, mark); !final {
			line += fmt.Sprintf(" open+%d", inDoubt)
		}
		got = append(got, line)
	}
	if strings.Join(got, ", ") != want {
		x.t.Errorf("the periods are %q, want %s", got, want)
	}
}

// wantNotices checks the notices since the last call.
func (x *explained) wantNotices(want ...string) {
	x.t.Helper()
	x.reportAll()
	var got []string
	for _, n := range x.notices {
		got = append(got, fmt.Sprintf("%d%% %d/%d %s %s", n.Percent, n.Spent, n.Limit, dayOf(n.From), dayOf(n.Until)))
	}
	if x.notices = nil; !slices.Equal(got, want) {
		x.t.Errorf("the notices are %q, want %q", got, want)
	}
}

// moveAnchor changes the billing day as for an owner who has spent something.
func (x *explained) moveAnchor(day int64) {
	b, _ := calendar.NewBilling(day, "")
	cycle := x.charge.Terms.Billing.Cycle("month", calendar.Month).Change(b.Window(calendar.Month), x.now.Millis/1000, rule.Forever)
	x.charge.Terms.Billing = b.With("month", calendar.Month, cycle)
	x.commit(func(rules *quota.Rules) {
		rules.Reschedule(append(quota.IndexOf("org", "acme", "month"), x.charge.Quota[:]...), string(x.charge.Terms.Billing))
	})
}

// pruneIdle lets the nodes give up their allowances, and deletes what can be deleted.
func (x *explained) pruneIdle() {
	x.now.Mono += idleFor
	x.reportAll()
	c := quota.Prune{At: x.now.Millis}
	for key, value := range x.newest {
		x.must(c.Consider(x.history().Book, []byte(key), value, 0))
	}
	x.commit(func(rules *quota.Rules) { _, _ = rules.Prune(&c) })
	x.reportAll()
}

func (x *explained) wantLeft(remaining int64, reset string) {
	x.t.Helper()
	x.reportAll()
	if v := x.nodes["c"].Peek(x.now, &x.charge); v.Remaining != remaining || dayOf(v.ResetAtMillis) != reset {
		x.t.Errorf("%d are left until %s, want %d until %s", v.Remaining, dayOf(v.ResetAtMillis), remaining, reset)
	}
}

func TestBillingDay_ExtendsThePeriodWithoutARequest(t *testing.T) {
	x := newSold(t)
	x.take("a", 600)
	x.moveAnchor(15)
	x.kill("a")
	x.goTo("04-02")
	x.pruneIdle()
	x.wantLeft(400, "04-15")
	x.take("b", 100)
	x.goTo("04-16")
	x.moveAnchor(3) // the record is still in the previous period
	x.wantLeft(1000, "06-03")
	x.take("a", 5)
	x.goTo("06-03")
	x.pruneIdle()
	if x.history().Record.Since != 0 {
		t.Error("the record was not deleted")
	}
	x.take("a", 7)
	x.wantInvoice("03-01 04-15 700/1000, 04-15 06-03 5/1000, 06-03 07-03 7/1000")
}

func TestBillingDay_ALateItemEndsNoPeriod(t *testing.T) {
	x := newSold(t)
	x.take("a", 600)
	x.now.Mono += scanEvery
	late := x.nodes["a"].Next(x.now)
	x.moveAnchor(15)
	x.goTo("04-02")
	x.commit(func(rules *quota.Rules) { x.must(rules.Sync("a", late)) })
	x.wantLeft(400, "04-15")
}

func TestPeriods_ARequestAcrossTheEndStandsOnce(t *testing.T) {
	for cost, want := range map[int64]string{
		30: "03-01 04-01 30/1000, 04-01 05-01 0/1000", 100: "03-01 04-01 100/1000, 04-01 05-01 0/1000", 1500: "03-01 04-01 100/1000, 04-01 05-01 1400/1000",
	} {
		x := newSold(t)
		x.charge.Provisional = true
		running := x.take("a", 100)
		x.goTo("04-01")
		x.wantInvoice("03-01 04-01 100/1000 open+0, 04-01 05-01 0/1000 open+0")
		x.nodes["a"].Settle(x.now, running, cost)
		x.wantInvoice(want)
	}
}

func TestPeriods_ASilentNodeKeepsThePeriodOpen(t *testing.T) {
	x := newSold(t)
	x.take("a", 1)
	file := x.nodes["a"].File
	delete(x.nodes, "a")
	x.goTo("04-01")
	x.wantInvoice("03-01 04-01 0/1000 open+11")
	if h := x.history(); !h.Silent(h.Record.Part, h.Book.Recount-1) {
		t.Error("the node does not count as silent")
	}
	x.start("a", &file)
	x.wantInvoice("03-01 04-01 1/1000, 04-01 05-01 0/1000")
}

func TestPeriods_AResetAndACrashLoseNothing(t *testing.T) {
	for _, steps := range []string{
		"reset kill", "reset see kill", "reset see kill kill", "reset reset kill", "reset see send kill", "reset send kill", "reset down",
	} {
		t.Run(steps, func(t *testing.T) {
			x := newSold(t)
			x.take("a", 5)
			x.reportAll()
			x.nodes["a"].Settle(x.now, x.take("a", 4), 3)
			for step := range strings.FieldsSeq(steps) {
				switch step {
				case "reset":
					x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
				case "see":
					x.catchUp("a")
				case "send":
					x.now.Mono += scanEvery
					x.send("a")
				case "kill":
					x.kill("a")
				case "down":
					file := x.nodes["a"].File
					delete(x.nodes, "a")
					x.pruneIdle()
					if h := x.history(); !h.Silent(h.Record.Part, h.Book.Recount) {
						t.Error("the node does not count as silent")
					}
					x.start("a", &file)
				}
			}
			x.wantInvoice("03-01 04-01 8/1000")
			x.wantLeft(1000, "04-01")
		})
	}
}

func TestRefund_SurvivesTheProcess(t *testing.T) {
	t.Run("two parts", func(t *testing.T) {
		x := newSold(t)
		march := x.take("a", 100)
		x.goTo("04-01")
		x.nodes["a"].Settle(x.now, x.take("a", 50), 20)
		x.nodes["a"].Settle(x.now, march, 10)
		x.kill("a")
		x.wantInvoice("03-01 04-01 10/1000, 04-01 05-01 20/1000")
	})
	// The process ends after this many of the writes that move the refund into a new allowance.
	for writes := range 3 {
		t.Run(fmt.Sprint("no allowance ", writes), func(t *testing.T) {
			x := newSold(t)
			paid := x.take("a", 100)
			x.pruneIdle()
			n := x.nodes["a"]
			n.Settle(x.now, paid, 70)
			if e := n.shardOf(paid.Quota).byID[paid.Quota]; writes > 0 {
				waiting := e.refunds[0]
				x.sync("a")
				if waiting.assign(paid.Quota, *waiting.words); writes == 1 {
					e.fileRecord.set(wordRefunded, 0)
				}
			}
			x.kill("a")
			x.wantInvoice("03-01 04-01 70/1000")
		})
	}
}

func TestNotices_OnceInAPeriod(t *testing.T) {
	x := newSold(t)
	x.take("a", 500)
	x.take("b", 299)
	x.wantNotices()
	x.take("c", 1)
	x.kill("c")
	x.wantNotices("80% 800/1000 03-01 04-01")
	x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
	x.pruneIdle()
	x.take("a", 1000)
	x.moveAnchor(15)
	x.wantNotices("100% 1000/1000 03-01 04-15")
	x.goTo("04-15")
	x.take("b", 1000)
	x.wantNotices("80% 1000/1000 04-15 05-15", "100% 1000/1000 04-15 05-15")
}

func TestNotices_IgnoreAdvancesAndOldLimits(t *testing.T) {
	x := newSold(t)
	x.charge.Provisional = true
	running := x.take("a", 900)
	x.wantNotices()
	x.charge.Rule.Limit, x.charge.Provisional = 5000, false
	x.take("b", 2000)
	x.nodes["a"].Settle(x.now, running, 100)
	x.wantNotices()
	x.wantInvoice("03-01 04-01 2100/5000")
}

func TestImport_CountsOnce(t *testing.T) {
	x := newSold(t)
	x.take("a", 50)
	for _, spent := range []int64{300, 300, 200, 2000} {
		c := x.charge
		c.Cost = spent
		x.commit(func(rules *quota.Rules) { x.must(rules.Import(&quota.NewImports(x.now.Millis, []rule.Charge{c})[0])) })
		x.wantLeft(max(950-spent, 0), "04-01")
		x.wantInvoice(fmt.Sprintf("03-01 04-01 %d/1000", 50+spent))
	}
	x.goTo("04-01")
	x.wantLeft(1000, "05-01")
}

func TestRestore_KeepsPeriodsAndNotices(t *testing.T) {
	old := newSold(t)
	old.take("a", 300)
	old.goTo("04-10")
	old.take("b", 800)
	old.moveAnchor(15)
	const invoice = "03-01 04-01 300/1000, 04-01 05-15 800/1000"
	old.wantInvoice(invoice)

	x := newSold(t)
	x.newest, x.now = version{}, old.now
	m := quota.Merge{Put: func(key, value []byte) error { x.newest.Put(key, value); return nil }}
	for _, key := range slices.Sorted(maps.Keys(old.newest)) {
		x.must(m.Add([]byte(key), nil, old.newest[key]))
	}
	x.must(m.End())
	for name := range old.nodes {
		x.start(name, nil)
	}
	x.wantInvoice(invoice)
	x.take("a", 200)
	x.wantNotices("100% 1000/1000 04-01 05-15")
	if x.newest.Get(append(quota.IndexOf("org", "acme", "month"), x.charge.Quota[:]...)) == nil {
		t.Error("the quota is not in the index")
	}
}

func TestTerms_AllocateNothing(t *testing.T) {
	x := newSold(t)
	x.charge.Rule.Limit, x.charge.Provisional = 1e9, true
	x.take("a", 1000)
	x.moveAnchor(15)
	n, r := x.nodes["a"], &Request{Charge: *x.take("a", 1)}
	if allocations := testing.AllocsPerRun(100, func() {
		if n.Hold(x.now, r, false) || !n.Commit(x.now, r) {
			t.Fatalf("got %+v", r.Verdict)
		}
		n.Settle(x.now, &r.Charge, 0)
	}); allocations != 0 {
		t.Errorf("a request allocates %v times", allocations)
	}
}

func TestNotices_ManyTakeSeveralCommands(t *testing.T) {
	const owners = 40
	x := newSold(t)
	x.start("a", &File{ID: 99, Pages: []Page{NewPage(owners)}})
	x.sync("a")
	x.charge.Terms.Policy.NotifyAt = []int64{1, 2, 3, 4, 5, 6, 7, 8}
	for i := range byte(owners) {
		x.charge.Quota = rule.NewQuotaID("org", "month", x.charge.Rule, []byte{i})
		x.take("a", 100)
	}
	x.now.Mono += scanEvery
	x.sync("a")
	first := len(x.notices)
	if x.reportAll(); first != 256 || len(x.notices) != 8*owners {
		t.Errorf("%d notices in the first command, and %d in all", first, len(x.notices))
	}
}
