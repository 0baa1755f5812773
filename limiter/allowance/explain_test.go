package allowance

import (
	"bytes"
	"maps"
	"reflect"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// version is the replicated state after one entry of the log.
type version map[string][]byte

func (v version) Get(key []byte) []byte { return v[string(key)] }
func (v version) Put(key, value []byte) { v[string(key)] = value }
func (v version) Delete(key []byte)     { delete(v, string(key)) }

// explained is one quota of 1,000 a day on the nodes a, b and c. A node applies the log only when it commits or catches up.
type explained struct {
	t        *testing.T
	now      rule.Instant
	charge   rule.Charge
	newest   version
	applied  map[string]version
	nodes    map[string]*Node
	journals map[string]*memoryFile
	starts   uint64
	notices  []quota.Notice
}

const explainedDay = 86_400_000

func newExplained(t *testing.T, algorithm rule.Algorithm) *explained {
	rl := rule.Rule{Limit: 1000, Window: explainedDay / 1000, Algorithm: algorithm}
	x := &explained{
		t: t, now: rule.Instant{Millis: 20_000 * explainedDay, Mono: 1}, newest: version{}, applied: map[string]version{}, nodes: map[string]*Node{},
		journals: map[string]*memoryFile{},
		charge:   rule.Charge{Bucket: rule.BucketID{7}, Quota: rule.NewQuotaID("org", "day", rl, []byte("key")), Rule: rl},
	}
	for _, name := range []string{"a", "b", "c"} {
		x.start(name, nil)
		x.sync(name)
	}
	return x
}

// start begins a process. If file is nil, the node has lost its counts.
func (x *explained) start(name string, file *File) {
	x.starts++
	if file == nil {
		file = &File{ID: x.starts, Pages: []Page{NewPage(4)}}
		x.journals[name] = new(memoryFile)
	}
	journal, _, err := OpenJournal(name, x.journals[name], bytes.Clone(x.journals[name].data))
	x.must(err)
	x.nodes[name] = NewNode(x.now, Config{
		Node: name, Incarnation: x.starts, File: *file, Journal: journal, Wake: func() {}, DrawWait: DefaultDrawWait, Allowance: DefaultAllowance,
		MaxAllowances: 100, MaxQuotas: 100, Read: func(key []byte) ([]byte, error) { return x.applied[name].Get(key), nil },
	})
	x.applied[name] = x.newest
	x.must(x.nodes[name].Reload(x.now))
}

func (x *explained) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

// commit adds an entry to the log.
func (x *explained) commit(change func(*quota.Rules)) {
	x.newest = maps.Clone(x.newest)
	rules := quota.Open(x.newest, 0)
	rules.SetLevel(quota.NewestLevel)
	rules.Advance(x.now.Millis, rule.Forever)
	change(rules)
	x.notices = append(x.notices, rules.Notices()...)
	x.must(rules.Close())
}

func (x *explained) catchUp(name string) {
	var changes []quota.Change
	for key, value := range x.newest {
		changes = append(changes, quota.Change{Key: []byte(key), Value: value})
	}
	x.applied[name] = x.newest
	x.must(x.nodes[name].Applied(x.now, changes))
}

// send commits the node's next Sync. The node does not learn of that yet.
func (x *explained) send(name string) {
	x.t.Helper()
	s := x.nodes[name].Next(x.now)
	if s == nil {
		x.t.Fatalf("%s has nothing to send", name)
	}
	x.commit(func(rules *quota.Rules) { x.must(rules.Sync(name, s)) })
}

func (x *explained) sync(name string) {
	x.t.Helper()
	x.send(name)
	x.catchUp(name)
}

// take spends units at a node, with a draw if it needs one.
func (x *explained) take(name string, cost int64) *rule.Charge {
	x.t.Helper()
	n, r := x.nodes[name], &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	if r.Charge.Cost = cost; n.Hold(x.now, r, true) {
		x.sync(name)
	}
	if r.Verdict.Outcome != rule.Admitted || !n.Commit(x.now, r) {
		x.t.Fatalf("%d units at %s: %+v", cost, name, r.Verdict)
	}
	return &r.Charge
}

func (x *explained) view(name string) quota.View {
	x.t.Helper()
	v, ok := x.nodes[name].Explain(x.now, x.charge.Quota, x.charge.Bucket, x.charge.Rule.Limit)
	if !ok {
		x.t.Fatalf("%s has no view", name)
	}
	return v
}

// want compares the sum of the nodes' views with used, remaining and the units in doubt, and returns it.
func (x *explained) want(used, remaining, inDoubt int64, names ...string) quota.Total {
	x.t.Helper()
	var views []quota.View
	for _, name := range names {
		views = append(views, x.view(name))
	}
	total, doubts := quota.Sum(views, 1), int64(0)
	for _, d := range total.Doubts {
		doubts += d.Units
	}
	if total.Used != used || total.Remaining != remaining || doubts != inDoubt {
		x.t.Fatalf("views of %v: got %+v, want %d used, %d remaining and %d in doubt", names, total, used, remaining, inDoubt)
	}
	return total
}

func TestSum_ExactAtDifferentPositions(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	x.want(0, 1000, 0, "a", "b", "c")
	x.take("a", 1)
	x.take("a", 2)
	x.take("b", 1)
	// Nothing is reported yet. a has not seen b's draw, and c has seen no record.
	total := x.want(4, 996, 0, "c", "a", "b")
	if want := map[string]quota.Holding{"a": {Left: 8, Unreported: 3}, "b": {Left: 10, Unreported: 1}, "c": {}}; !maps.Equal(total.Holdings, want) || total.Next != x.now.Millis || total.Reason != 0 {
		t.Errorf("got %+v, want the holdings %v and a request that passes now", total, want)
	}

	// a reports its counts and closes its allowance. Only c has applied that.
	early := x.view("a")
	x.nodes["a"].Drain()
	x.send("a")
	x.catchUp("c")
	x.want(4, 996, 0, "a", "b", "c")
	if got := quota.Sum([]quota.View{early, x.view("b"), x.view("c")}, 1); got.Used != 4 {
		t.Errorf("with a view from before the report: %+v", got)
	}
	// Now only a has applied it, and no longer has the totals. b's older record lacks them too.
	x.catchUp("a")
	x.want(4, 996, 0, "b", "a")

	after := x.charge
	x.nodes["c"].Settle(x.now, &after, 5) // without an allowance
	x.want(9, 991, 0, "a", "b", "c")
	x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
	x.catchUp("a")
	x.want(0, 1000, 0, "a", "b", "c")
}

// An advance of 300 on each node is given back but for 7.
func TestSum_AfterRefunds(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.SlidingWindow)
	paid := map[string]*rule.Charge{}
	for _, name := range []string{"a", "b", "c"} {
		paid[name] = x.take(name, 300)
	}
	x.want(900, 100, 0, "a", "b", "c")
	for name, c := range paid {
		x.nodes[name].Settle(x.now, c, 7)
	}
	x.want(21, 979, 0, "a", "b", "c")
	x.send("b")
	x.catchUp("c")
	x.want(21, 979, 0, "a", "b", "c")
}

func TestSum_Debt(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	after := x.charge
	x.nodes["a"].Settle(x.now, &after, 2500) // without an allowance
	for range 2 {
		total := x.want(1000, 0, 0, "b", "a", "c")
		if total.Debt != 1500 || total.Reason != rule.ReasonDebt || total.Next != x.now.Millis+2*explainedDay {
			t.Errorf("got %+v, want a debt of 1500 for two days", total)
		}
		x.sync("a") // the first draws an empty allowance, and the second reports the charge
	}
	x.now.Millis += 2 * explainedDay
	x.want(500, 500, 0, "b", "a", "c")
}

func TestSum_SilentAndLostNodes(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	x.take("b", 1)
	x.take("c", 1)
	x.take("a", 978)
	x.want(980, 20, 0, "a", "b", "c")
	total := x.want(978, 0, 22, "a")
	if total.Reason != rule.ReasonSilent || total.Next != 0 || total.Doubts[0].Node != "b" || total.Doubts[0].Cause != quota.CauseSilent {
		t.Errorf("got %+v, want a refusal for the silent b and c, without a date", total)
	}

	// After kill -9, b's file counts even before b has applied its first Sync.
	x.start("b", &x.nodes["b"].File)
	x.want(980, 20, 0, "a", "b", "c")

	before := x.nodes["b"].Book()
	x.start("b", nil)
	x.want(979, 10, 11, "a", "b", "c")
	x.sync("b")
	x.commit(func(rules *quota.Rules) { rules.Remove("c") })
	x.catchUp("b")
	lost := []quota.LostHolder{
		{ID: 3, Node: "c", Cause: quota.CauseRemoved, At: x.now.Millis, Allowances: 1},
		{ID: 2, Node: "b", Cause: quota.CauseFile, At: x.now.Millis, Allowances: 1},
	}
	if got := x.nodes["b"].Book().LostSince(before); !reflect.DeepEqual(got, lost) {
		t.Errorf("lost: got %+v, want %+v", got, lost)
	}
	for _, booked := range []bool{false, true} {
		if booked {
			x.nodes["a"].Drain()
			x.sync("a")
		}
		total = x.want(978, 0, 22, "a", "b")
		if want := []quota.Doubt{{LostHolder: lost[1], Units: 11}, {LostHolder: lost[0], Units: 11}}; !reflect.DeepEqual(total.Doubts, want) || total.Reason != rule.ReasonUsedUp || total.Next != x.now.Millis+explainedDay {
			t.Errorf("booked %t: got %+v, want it used up until tomorrow, with %+v", booked, total, want)
		}
	}
	x.now.Millis += explainedDay
	x.want(0, 1000, 0, "a", "b")
}

// The ledgers of a and b have counted 100 and 50 before the upgrade. c's report comes late, or never.
func TestSum_DuringTheUpgrade(t *testing.T) {
	t.Parallel()
	for _, drawn := range []bool{false, true} {
		x := newExplained(t, rule.FixedWindow)
		nodes, g := []string{"a", "b", "c"}, quota.GridOf(x.charge.Quota)
		report := func(name string, used int64) {
			var b quota.ReportBuilder
			b.Add(0, x.charge.Bucket, false, g, []quota.Count{{Part: g.At(x.now.Millis), Used: used}})
			x.commit(func(rules *quota.Rules) { x.must(rules.Report(name, &b.Reports(1, nil, 0)[0])) })
			x.catchUp("a")
		}
		x.commit(func(rules *quota.Rules) {
			rules.BeginUpgrade(x.now.Millis+5000, []quota.Roster{{Nodes: nodes}}, nodes, nil)
		})
		report("a", 100)
		used := int64(150)
		if drawn { // the record takes b's report only with its next item
			x.take("a", 1)
			used++
		}
		report("b", 50)
		if d := x.want(used, 666-used, 334, "b", "a").Doubts[0]; d.Cause != quota.CauseSilent || d.ID != 0 {
			t.Errorf("while c is silent: %+v", d)
		}
		x.commit(func(rules *quota.Rules) { rules.Remove("c") })
		x.catchUp("a")
		if d := x.want(used, 666-used, 334, "b", "a").Doubts[0]; d.Cause != quota.CauseUpgrade {
			t.Errorf("after c was removed: %+v", d)
		}
	}
}

// A node that has returned its allowances, or whose quota was reset, takes nothing with it.
func TestHolder_CountsAllowances(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	counts := func(want ...int64) {
		t.Helper()
		x.catchUp("c")
		for i, h := range x.nodes["c"].Book().Holders {
			if h.Allowances != want[i] {
				t.Errorf("%s has %d allowances, want %d", h.Node, h.Allowances, want[i])
			}
		}
	}
	x.take("a", 1)
	x.take("a", 20)
	x.take("b", 1)
	counts(1, 1, 0)
	x.nodes["a"].Drain()
	x.sync("a")
	counts(0, 1, 0)
	x.commit(func(rules *quota.Rules) { rules.Reset(x.charge.Quota) })
	counts(0, 0, 0)
	x.commit(func(rules *quota.Rules) { rules.Remove("a") })
	x.catchUp("c")
	if lost := x.nodes["c"].Book().LostSince(new(quota.Book)); lost != nil {
		t.Errorf("lost: %+v", lost)
	}
}

func TestExplain_WithoutTheLimit(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	x.take("a", 1)
	if a, b := x.nodes["a"].Find(x.charge.Bucket), x.nodes["b"].Find(x.charge.Bucket); a != x.charge.Quota || !b.IsZero() {
		t.Errorf("a finds %x, and b finds %x", a, b)
	}
	if v, ok := x.nodes["b"].Explain(x.now, x.charge.Quota, x.charge.Bucket, -1); ok {
		t.Errorf("without a record: %+v", v)
	}
	x.catchUp("b")
	if v, ok := x.nodes["b"].Explain(x.now, x.charge.Quota, x.charge.Bucket, -1); !ok || v.Limit != 1000 {
		t.Errorf("with a record: %+v, %t", v, ok)
	}
}

func TestSum_ForACost(t *testing.T) {
	t.Parallel()
	x := newExplained(t, rule.FixedWindow)
	x.take("a", 1)
	x.take("b", 1)
	views := []quota.View{x.view("b")} // a is silent, and has drawn 11
	for cost, want := range map[int64]rule.Reason{988: 0, 989: rule.ReasonSilent, 999: rule.ReasonSilent, 1000: rule.ReasonUsedUp, 1001: rule.ReasonCost} {
		got := quota.Sum(views, cost)
		if got.Reason != want || (got.Next == x.now.Millis) != (want == 0) || (got.Next > x.now.Millis) != (want == rule.ReasonUsedUp) {
			t.Errorf("a cost of %d: got %+v, want the reason %v", cost, got, want)
		}
	}
}
