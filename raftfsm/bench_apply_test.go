package raftfsm_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/limiter"
	"sluice/limiter/allowance"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// instant can be passed as the limiter's time.
type instant = struct{ Millis, Mono int64 }

// freeTier makes the log of three nodes whose owners have 100 requests a day. Its state is a map.
type freeTier struct {
	f       *fsmtest.Fixture // numbers the entries, and has the time
	nodes   [3]freeTierNode
	charges []limiter.Charge // by owner
	values  map[string][]byte
	changes []quota.Change
	entries []*raft.Log
	items   int // in entries
}

type freeTierNode struct {
	*allowance.Node
	requests [20]allowance.Request // of its last turn
	pending  *quota.Sync
}

func newFreeTier(f *fsmtest.Fixture, owners int) *freeTier {
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: f.Now + 3_600_000})
	c := &freeTier{f: f, values: map[string][]byte{}}
	for i := range c.nodes {
		c.nodes[i].Node = c.newNode(i, func(key []byte) ([]byte, error) { return c.Get(key), nil })
	}
	var label quota.Label // its fields have the types of a charge's terms
	label.Policy.Name = "free"
	label.Subject.Organization = numberedID(0)
	rule := limiter.Rule{Limit: 100, Window: int64(calendar.Day), Algorithm: limiter.FixedWindow}
	for i := range owners {
		charge := limiter.Charge{Rule: rule, Cost: 1}
		charge.Terms.Policy = &label.Policy
		charge.Terms.Subject = label.Subject
		charge.Terms.Owner = fmt.Sprint("customer-", i)
		charge.Quota = limiter.QuotaOf(label.Subject.Organization, label.Policy.Name, rule, []byte(charge.Terms.Owner))
		copy(charge.Bucket[:], charge.Quota[8:])
		c.charges = append(c.charges, charge)
	}
	return c
}

func (c *freeTier) newNode(number int, read func([]byte) ([]byte, error)) *allowance.Node {
	return allowance.NewNode(c.now(), allowance.Config{
		Node: fmt.Sprint("node_", number), Incarnation: 1, Read: read, Wake: func() {},
		File:     allowance.File{ID: 1, Grow: func() (allowance.Page, error) { return allowance.NewPage(1024), nil }},
		DrawWait: allowance.DefaultDrawWait, Allowance: allowance.DefaultAllowance,
		MaxAllowances: allowance.DefaultMaxAllowances, MaxQuotas: allowance.DefaultMaxQuotas,
	})
}

func (c *freeTier) now() instant {
	return instant{Millis: c.f.Now, Mono: c.f.Now * int64(time.Millisecond)}
}

func (c *freeTier) Get(key []byte) []byte { return c.values[string(key)] }
func (c *freeTier) Delete(key []byte)     { c.Put(key, nil) }

func (c *freeTier) Put(key, value []byte) {
	c.values[string(key)] = value
	c.changes = append(c.changes, quota.Change{Key: key, Value: value})
}

func (c *freeTier) must(err error) {
	if err != nil {
		c.f.T.Fatal(err)
	}
}

// commit appends a node's Sync to the log, unless it is nil. The three nodes apply it at once.
func (c *freeTier) commit(n *allowance.Node, s *quota.Sync) {
	if s == nil {
		return
	}
	c.f.Index++
	command := state.SyncQuotas{Node: n.Node, Sync: quota.Encode(s)}
	c.entries = append(c.entries, fsmtest.LogOf(c.f.T, c.f.Index, state.Envelope{ProposedAt: c.f.Now, Command: command}))
	c.items += len(s.Items)

	c.changes = c.changes[:0]
	rules := quota.Open(c, 0)
	rules.SetLevel(state.Level)
	rules.Advance(c.f.Now, math.MaxInt64)
	c.must(rules.Sync(n.Node, s))
	c.must(rules.Close())
	for i := range c.nodes {
		c.must(c.nodes[i].Applied(c.now(), c.changes))
	}
}

// serve sends at least so many requests, 5,000 a second. The nodes take turns, and a commit takes 12 ms.
func (c *freeTier) serve(requests int, nextOwner func() int) {
	for ; requests > 0; requests -= len(c.nodes[0].requests) {
		c.f.Now += 4
		n := &c.nodes[c.f.Now/4%3]
		c.commit(n.Node, n.pending)
		for i := range n.requests {
			r := &n.requests[i]
			n.Commit(c.now(), r) // does nothing unless the request has waited
			r.Charge = c.charges[nextOwner()]
			if waits := n.Hold(c.now(), r, true); !waits {
				n.Commit(c.now(), r)
			}
		}
		n.pending = n.Next(c.now())
	}
}

// BenchmarkFreeTier measures what every node must do for 50,000 owners with 100 requests a day: it applies the log, and tells its
// allowances. One operation is one request to the cluster. The processor time includes Badger's background work and the collector.
func BenchmarkFreeTier(b *testing.B) {
	const owners = 50_000
	f := fsmtest.Fresh(b)
	c := newFreeTier(f, owners)
	apply := func(b *testing.B) {
		applyAll(b, f.FSM, c.entries, func() int { return 1 })
		c.entries = nil
		c.items = 0
	}

	// The measured node knows all owners, and gets no requests.
	follower := c.newNode(len(c.nodes), f.View.Quota)
	c.must(f.FSM.FollowQuotas(func(changes []quota.Change) error { return follower.Applied(c.now(), changes) }))
	c.commit(follower, follower.Next(c.now()))
	owner := 0
	c.serve(owners+100, func() int { owner++; return owner % owners })
	apply(b)
	for i := range c.charges {
		follower.Prepare(c.now(), &c.charges[i])
	}

	random := rand.New(rand.NewPCG(1, 2))
	b.Run("request", func(b *testing.B) {
		c.serve(b.N, func() int { return random.IntN(owners) })
		items, entries := float64(c.items), float64(len(c.entries))
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		began := processorTime(b)
		b.ResetTimer()
		apply(b)
		b.StopTimer()
		took := processorTime(b) - began
		runtime.ReadMemStats(&after)

		b.ReportMetric(items/took.Seconds(), "items/cpu-s")
		b.ReportMetric(float64(after.Mallocs-before.Mallocs)/items, "allocs/item")
		b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/items, "B/item")
		b.ReportMetric(items/float64(b.N), "items/op")
		b.ReportMetric(items/entries, "items/entry")
		if !bytes.Equal(quota.Encode(follower.Book()), c.Get(quota.BookKey())) {
			b.Fatal("the FSM has another Book than the nodes that have made the log")
		}
	})
}
