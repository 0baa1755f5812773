package allowance

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// rising returns a cluster whose level has just risen. No node has reported, so the whole limit is reserved.
func rising(t *testing.T) *explained {
	x, nodes := newExplained(t, rule.FixedWindow), []string{"a", "b", "c"}
	x.commit(func(rules *quota.Rules) {
		rules.BeginUpgrade(x.now.Millis+10_000, []quota.Roster{{Nodes: nodes}}, nodes, nil)
	})
	x.catchUp("a")
	return x
}

// wait returns a request at node a that a draw has not satisfied.
func (x *explained) wait() *Request {
	x.t.Helper()
	r := &Request{Charge: x.charge, Wake: make(chan struct{}, 1)}
	if r.Charge.Cost = 1; !x.nodes["a"].Hold(x.now, r, true) {
		x.t.Fatalf("the request does not wait: %+v", r.Verdict)
	}
	x.sync("a")
	return r
}

// await lets the time pass until a request at node a is decided. It returns how many nanoseconds and Syncs that took.
func (x *explained) await(r *Request) (took int64, syncs uint64) {
	n := x.nodes["a"]
	begun, before := x.now.Mono, n.number
	for {
		waits, next := n.Poll(x.now, r)
		if !waits {
			return x.now.Mono - begun, n.number - before
		}
		if s := n.Next(x.now); s == nil {
			x.now.Mono = next
		} else if x.commit(func(rules *quota.Rules) { x.must(rules.Sync("a", s)) }); n.number > before+10 {
			x.t.Fatal("the node does not stop asking")
		}
		x.catchUp("a")
	}
}

// report commits the nodes' reports, each with these used units.
func (x *explained) report(used int64, nodes ...string) {
	for _, node := range nodes {
		b, g := new(quota.ReportBuilder), quota.GridOf(x.charge.Quota)
		if used > 0 {
			b.Add(0, x.charge.Bucket, false, g, []quota.Count{{Part: g.At(x.now.Millis), Used: used}})
		}
		x.commit(func(rules *quota.Rules) { x.must(rules.Report(node, &b.Reports(1, nil, 0)[0])) })
	}
	x.catchUp("a")
}

func TestReserved_RefusesOnlyIfTheReportsAreOverdue(t *testing.T) {
	t.Parallel()
	x := rising(t)
	want := func(outcome rule.Outcome, reason rule.Reason, wait int64, syncs uint64) {
		t.Helper()
		r := x.wait()
		if took, sent := x.await(r); r.Verdict.Outcome != outcome || r.Verdict.Reason != reason || took != wait || sent != syncs {
			t.Errorf("after %d ns and %d more Syncs: %+v; want %v", took, sent, r.Verdict, reason)
		}
	}
	want(rule.Undecided, rule.ReasonDraw, int64(MaxWait), 0)
	x.now.Millis += quota.ReportWait
	want(rule.Refused, rule.ReasonSilent, int64(DefaultDrawWait), 1)
	x.commit(func(rules *quota.Rules) { x.must(rules.Report("b", &quota.Report{Incarnation: 1})) })
	x.catchUp("a")
	want(rule.Undecided, rule.ReasonDraw, int64(MaxWait), 0)
}

func TestReserved_RequestAsksAgainAfterAReport(t *testing.T) {
	t.Parallel()
	x := rising(t)
	r := x.wait()
	x.report(10, "b")
	if took, _ := x.await(r); took != 0 || r.Verdict.Outcome != rule.Admitted {
		t.Errorf("after %d ns: %+v", took, r.Verdict)
	}
}

// Empty reports end the upgrade at once.
func TestReserved_EndsWithTheReports(t *testing.T) {
	t.Parallel()
	for _, used := range []int64{0, 10} {
		x := rising(t)
		x.await(x.wait())
		x.report(used, "a", "b", "c")
		x.want(3*used, 1000-3*used, 0, "a")
		if v := x.nodes["a"].Peek(x.now, &x.charge); v.Remaining != 1000-3*used {
			t.Errorf("after reports of %d: %+v", used, v)
		}
		x.sync("a")
		if r, err := quota.Decode[quota.Record](x.newest.Get(quota.RecordKey(x.charge.Quota))); err != nil || r.Adoption.Reserved != 0 {
			t.Errorf("after reports of %d: %+v, %v", used, r, err)
		}
	}
}
