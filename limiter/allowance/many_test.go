package allowance

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// crowd is three nodes with many quotas of one tenant. They apply each Sync at once.
type crowd struct {
	version
	t       *testing.T
	now     rule.Instant
	rule    rule.Rule
	level   uint64
	nodes   []*Node
	changes []quota.Change
	onSync  func(*quota.Sync) // may be nil
}

func newCrowd(t *testing.T, limit int64, maxAllowances int) *crowd {
	c := &crowd{
		version: version{}, t: t, now: rule.Instant{Millis: 20_000 * explainedDay, Mono: int64(time.Hour)}, level: quota.NoticesLevel,
		rule: rule.Rule{Limit: limit, Window: explainedDay / 1000, Algorithm: rule.FixedWindow},
	}
	for i := range 3 {
		c.nodes = append(c.nodes, NewNode(c.now, Config{
			Node: strconv.Itoa(i), Incarnation: 1, DrawWait: DefaultDrawWait, Allowance: DefaultAllowance,
			MaxAllowances: maxAllowances, MaxQuotas: DefaultMaxQuotas,
			File: File{ID: 1, Grow: func() (Page, error) { return NewPage(64), nil }},
			Read: func(key []byte) ([]byte, error) { return c.Get(key), nil },
			Wake: func() {},
		}))
	}
	c.pass(0)
	return c
}

func (c *crowd) Put(key, value []byte) {
	c.version.Put(key, value)
	c.changes = append(c.changes, quota.Change{Key: key, Value: value})
}

func (c *crowd) must(err error) {
	if err != nil {
		c.t.Fatal(err)
	}
}

// pass moves the clocks, and commits all that the nodes have to send.
func (c *crowd) pass(d time.Duration) {
	c.now.Millis += d.Milliseconds()
	c.now.Mono += int64(d)
	for _, n := range c.nodes {
		for s := n.Next(c.now); s != nil; s = n.Next(c.now) {
			if c.onSync != nil {
				c.onSync(s)
			}
			c.changes = nil
			rules := quota.Open(c, 0)
			rules.SetLevel(c.level)
			rules.Advance(c.now.Millis, rule.Forever)
			c.must(rules.Sync(n.Node, s))
			c.must(rules.Close())
			for _, each := range c.nodes {
				c.must(each.Applied(c.now, c.changes))
			}
		}
	}
}

func (c *crowd) id(customer int) quota.ID {
	return rule.NewQuotaID("org", "day", c.rule, []byte(strconv.Itoa(customer)))
}

func (c *crowd) record(customer int) *quota.Record {
	r, err := quota.Decode[quota.Record](c.Get(quota.RecordKey(c.id(customer))))
	c.must(err)
	return r
}

// round sends one request for each customer, and returns what that has cost. shift changes which node gets which customer.
func (c *crowd) round(customers, shift int) (cost Stats) {
	c.t.Helper()
	before := c.total()
	for i := range customers {
		n := c.nodes[(i+shift)%len(c.nodes)]
		r := &Request{Charge: rule.Charge{Quota: c.id(i), Rule: c.rule, Cost: 1}, Wake: make(chan struct{}, 1)}
		n.Hold(c.now, r, true)
		if c.pass(2 * time.Millisecond); r.Verdict.Outcome != rule.Admitted || !n.Commit(c.now, r) {
			c.t.Fatalf("customer %d: %+v", i, r.Verdict)
		}
	}
	after := c.total()
	return Stats{Waits: after.Waits - before.Waits, Syncs: after.Syncs - before.Syncs}
}

func (c *crowd) total() (sum Stats) {
	for _, n := range c.nodes {
		sum.Waits += n.Stats().Waits
		sum.Syncs += n.Stats().Syncs
	}
	return sum
}

// wantAllReturned drains the nodes, and requires that each customer has spent so many units and has lost none.
func (c *crowd) wantAllReturned(customers int, spent int64) {
	c.t.Helper()
	for _, n := range c.nodes {
		n.Drain()
	}
	c.pass(0)
	for i := range customers {
		if r := c.record(i); len(r.Allowances) > 0 || len(r.Spent) != 1 || r.Spent[0] != spent {
			c.t.Fatalf("customer %d has spent %d, and has the record %+v", i, spent, r)
		}
	}
}

func TestMany_OneRequestWaitsInEachPart(t *testing.T) {
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	for day := range 2 {
		c.round(600, 0)
		if cost := c.round(600, 1); cost.Waits > 3*DefaultMany {
			t.Errorf("day %d: %d of 600 customers wait at their second node", day, cost.Waits)
		}
		c.pass(time.Minute)
		c.now.Millis += int64(1-day) * explainedDay
	}
	c.wantAllReturned(600, 2)
}

func TestMany_NoOffersToASilentNode(t *testing.T) {
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	c.round(200, 0)
	c.nodes = c.nodes[:2]
	c.pass(time.Second)
	c.round(300, 0)
	if before, after := len(c.record(199).Allowances), len(c.record(299).Allowances); before != 3 || after != 2 {
		t.Errorf("a first draw makes %d allowances, and %d after a node has died; want 3 and 2", before, after)
	}
}

func TestMany_RefillsShareSyncs(t *testing.T) {
	c := newCrowd(t, 100, DefaultMaxAllowances) // each request empties its allowance
	c.round(300, 0)
	c.round(300, 0)
	if cost := c.round(300, 0); cost.Waits > 0 || cost.Syncs > 20 {
		t.Errorf("300 requests cost %d waits and %d Syncs", cost.Waits, cost.Syncs)
	}
}

func TestIdle_AllowanceStaysUntilItsPartEnds(t *testing.T) {
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	c.round(1, 0)
	for _, want := range []int{1, 0} {
		c.pass(13 * time.Hour)
		if c.pass(time.Minute); len(c.record(0).Allowances) != want {
			t.Errorf("got %+v, want %d allowances", c.record(0).Allowances, want)
		}
	}
}

func TestMany_MoreQuotasThanRoomAreServed(t *testing.T) {
	c := newCrowd(t, 1000, 1024)
	c.round(4000, 0)
	for _, n := range c.nodes {
		if s := n.Stats(); s.Quotas > 768 || s.Evictions == 0 {
			t.Errorf("node %s has %d quotas after %d evictions", n.Node, s.Quotas, s.Evictions)
		}
	}
	c.wantAllReturned(4000, 1)
}

func TestMany_OffersWaitWhileTheDiskIsFull(t *testing.T) {
	c := newCrowd(t, 100_000, DefaultMaxAllowances)
	c.round(201, 0)
	full := c.nodes[2]
	full.tenants.free, full.File.Grow = nil, func() (Page, error) { return Page{}, errors.New("no space left") }
	c.round(203, 0) // the new customers come to the other nodes
	if got := c.record(201).Allowances; len(got) != 3 || full.Len() > 201 {
		t.Fatalf("the node has %d entries, and the record has %+v", full.Len(), got)
	}
	full.Drain()
	if c.pass(0); full.Drained() {
		t.Error("the node has drained without its offers")
	}
	c.pass(time.Minute) // its other entries go, which makes room in the file
	if c.pass(0); !full.Drained() || len(c.record(201).Allowances) != 2 {
		t.Errorf("drained: %t, and the record has %+v", full.Drained(), c.record(201).Allowances)
	}
}
