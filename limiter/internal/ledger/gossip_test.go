package ledger_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// tellers are ledgers joined without loss or delay; it counts what each sends.
type tellers struct {
	now     rule.Instant
	ledgers []*ledger.Ledger
	sent    []int
	order   func(entry rule.BucketID) // called for each update that the first node sends
}

func newTellers(names ...string) *tellers {
	c := &tellers{now: rule.Instant{Millis: sim.TestStart, Mono: 1}, sent: make([]int, len(names))}
	for _, name := range names {
		l := ledger.New(table.Config{Self: name, Inc: 1, SkewMillis: 1000, MaxBuckets: 1 << 20})
		sim.Allow(l, c.now)
		l.SetState(rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: names}}})
		c.ledgers = append(c.ledgers, l)
	}
	return c
}

func (c *tellers) send(from int, out *wire.Outbox) {
	for _, p := range out.To {
		to := c.ledgers[from].Peers.At(p.Peer).ID
		c.hand(from, to, out.Data[p.Start:p.End])
	}
}

func (c *tellers) hand(from int, to string, packet []byte) {
	c.sent[from] += len(packet)
	for i, l := range c.ledgers {
		if l.Self == to {
			var out wire.Outbox
			l.Receive(c.now, c.ledgers[from].Self, packet, &out)
			c.send(i, &out)
		}
	}
}

func (c *tellers) gossip(i, budget int) {
	c.ledgers[i].Gossip(c.now, budget, func(peer uint16, packet []byte) {
		to := c.ledgers[i].Peers.At(peer).ID
		if i == 0 && c.order != nil && to == c.ledgers[1].Self {
			r := wire.Reader{B: packet}
			r.Header()
			for range r.Byte() {
				c.order(r.Bucket().ID)
				r.Counters(&wire.Counters{}, 0)
			}
		}
		c.hand(i, to, packet)
	})
}

// A hundred thousand buckets change all the time, one in a hundred of them near its limit: each node sends less than a
// MiB a second, asks and answers included, and of those near their limit the others know everything at once.
func TestGossip_HundredThousandBuckets_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("some seconds; one goroutine, so nothing for the race detector")
	}
	const (
		buckets  = 100_000
		near     = buckets / 100
		seconds  = 4
		interval = 50
		most     = 1 << 20
	)
	c := newTellers("a", "b", "c")
	rng := rand.New(rand.NewPCG(4, 4))
	plenty, scarce := rule.Rule{Limit: 1000, Window: 3600, Algorithm: rule.SlidingWindow}, rule.Rule{Limit: 60, Window: 3600, Algorithm: rule.SlidingWindow}
	ids := make([]rule.BucketID, buckets)
	isNear := map[rule.BucketID]bool{}
	take := func(node, i int, cost int64) {
		charge := [1]rule.Charge{{Bucket: ids[i], Rule: plenty, Cost: cost}}
		if i < near {
			charge[0].Rule = scarce
		}
		var verdicts [1]rule.Verdict
		var out wire.Outbox
		w := &table.Waiter{}
		if _, pending := c.ledgers[node].Take(c.now, charge[:], verdicts[:], w, &out); pending {
			c.send(node, &out)
			c.ledgers[node].CancelWait(w, charge[:])
			c.ledgers[node].Take(c.now, charge[:], verdicts[:], nil, &wire.Outbox{})
		}
	}
	for i := range ids {
		rl := plenty
		if i < near {
			rl = scarce
		}
		ids[i] = rule.NewBucketID(&[16]byte{1}, "p", rl, fmt.Append(nil, i))
		isNear[ids[i]] = i < near
		for node := range 3 {
			if i < near {
				take(node, i, 17) // of 20 here, 51 of 60 together
			} else if i%3 == node {
				take(node, i, 1)
			}
		}
	}
	live := 0
	for i := range c.ledgers[0].Shards {
		live += c.ledgers[0].Shards[i].Live
	}
	if live < buckets/3 {
		t.Fatalf("only %d buckets live", live)
	}
	late, nearSoFar, others := 0, 0, 0
	c.order = func(id rule.BucketID) {
		if !isNear[id] {
			others++
			return
		}
		nearSoFar++
		late += sim.Btoi(others > 0)
	}
	budget := rule.DefaultGossipBytes * interval / 1000
	clear(c.sent)
	var greatest int
	for ms := range seconds * 1000 {
		c.now.Millis++
		c.now.Mono += 1e6
		for range 30 { // and of these one in thirty for a bucket near its limit
			i := near + rng.IntN(buckets-near)
			if rng.IntN(30) == 0 {
				i = rng.IntN(near)
			}
			take(rng.IntN(3), i, 1)
		}
		if ms%interval == interval-1 {
			others = 0
			for i := range c.ledgers {
				c.gossip(i, budget)
			}
		}
		if ms%1000 == 999 {
			for i, bytes := range c.sent {
				if greatest = max(greatest, bytes); bytes > most {
					t.Errorf("node %d sent %d bytes in second %d, want at most %d", i, bytes, ms/1000, most)
				}
			}
			clear(c.sent)
		}
	}
	if late > 0 {
		t.Errorf("%d entries of buckets near their limit came after others of the same interval", late)
	}
	// Otherwise it is not the cap that was tested.
	if greatest < rule.DefaultGossipBytes*9/10 || nearSoFar < near/2 {
		t.Errorf("only %d bytes in a second, only %d entries of buckets near their limit", greatest, nearSoFar)
	}
	for i := range c.ledgers {
		c.gossip(i, budget)
	}
	compared := 0
	for i := range near {
		charge := rule.Charge{Bucket: ids[i], Rule: scarce, Cost: 1}
		a, b := c.ledgers[0].Peek(c.now, charge), c.ledgers[1].Peek(c.now, charge)
		if a.Outcome != rule.Admitted || b.Outcome != rule.Admitted {
			continue // a refusal says 0, though others may have some left
		}
		if compared++; a.Remaining != b.Remaining {
			t.Fatalf("bucket %d near its limit: %d remain as one node knows, %d as another", i, a.Remaining, b.Remaining)
		}
	}
	if compared < near/4 {
		t.Errorf("only %d buckets near their limit were compared", compared)
	}
	t.Logf("at most %d bytes a second from a node", greatest)
}

// Nobody is told what nobody can need: what was spent in a window long over, or where there is nobody to tell.
func TestGossip_NothingNeedless(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 30, Window: 60, Algorithm: rule.SlidingWindow}
	spend := func(c *tellers, subjects int) {
		for i := range subjects {
			charges := []rule.Charge{{Bucket: rule.NewBucketID(&[16]byte{1}, "p", rl, []byte{byte(i)}), Rule: rl, Cost: 1}}
			if o, _ := c.ledgers[0].Take(c.now, charges, make([]rule.Verdict, 1), nil, &wire.Outbox{}); o != rule.Admitted {
				t.Fatal(o)
			}
		}
	}
	for _, packed := range []bool{false, true} {
		c := newTellers("a", "b")
		if packed {
			c.ledgers[0].UnpackedPerShard = 0
		}
		spend(c, 100)
		c.now.Millis += 50_000
		c.gossip(0, 1000) // less than all
		if c.sent[0] == 0 {
			t.Error("nothing is said of what was spent in an earlier part")
		}
		c.now.Millis += 60_000
		c.sent[0] = 0
		c.gossip(0, 1<<20)
		if c.sent[0] != 0 {
			t.Errorf("%d bytes of what was spent in a window long over", c.sent[0])
		}
		alone := newTellers("a")
		if packed {
			alone.ledgers[0].UnpackedPerShard = 0
		}
		spend(alone, 100)
		alone.gossip(0, 1<<20)
		if alone.sent[0] != 0 {
			t.Error("a node that is alone sends news")
		}
		// Who joins is told; and what nobody was told is forgotten all the same.
		alone.ledgers = append(alone.ledgers, newTellers("a", "b").ledgers[1])
		alone.ledgers[0].SetState(rule.State{HorizonMillis: 1<<50 + 1, Rosters: []rule.Roster{{Index: 1, Nodes: []string{"a"}}, {Index: 2, FromMillis: 1 << 50, Nodes: []string{"a", "b"}}}})
		alone.gossip(0, 1<<20)
		if alone.sent[0] == 0 {
			t.Error("a node that joins is told nothing")
		}
		spend(alone, 100)
		alone.now.Millis += 600_000
		alone.now.Mono += int64(600e9)
		l := alone.ledgers[0]
		sim.Allow(l, alone.now)
		for i := range l.Shards {
			sh := &l.Shards[i]
			l.Advance(sh, alone.now.Millis)
			l.SweepShard(sh, 64)
			l.SweepShard(sh, 64)
			if sh.Live > 0 {
				t.Fatalf("%d buckets are kept though nothing is left to remember", sh.Live)
			}
		}
	}
}

// A busy node tells buckets far from their limit in every second round, and those near it in every round.
func TestGossip_BusyNodeGathers(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name    string
		buckets int
		cost    int64
		want    [4]bool
	}{
		{"few", 3, 1, [4]bool{true, true, true, true}},
		{"many", 200, 1, [4]bool{true, false, true, false}},
		{"many near their limit", 200, 10, [4]bool{true, true, true, true}},
	} {
		c, rl := newTellers("a", "b"), rule.Rule{Limit: 80, Window: 60, Algorithm: rule.SlidingWindow}
		var told [4]bool
		for round := range told {
			for i := range tc.buckets {
				charges := []rule.Charge{{Bucket: rule.NewBucketID(&[16]byte{1}, "p", rl, []byte{byte(i)}), Rule: rl, Cost: tc.cost}}
				c.ledgers[0].Take(c.now, charges, make([]rule.Verdict, 1), nil, &wire.Outbox{})
			}
			c.sent[0] = 0
			c.gossip(0, 1<<20)
			told[round] = c.sent[0] > 0
		}
		if told != tc.want {
			t.Errorf("%s: rounds with news: got %v, want %v", tc.name, told, tc.want)
		}
	}
}

// A node with very many buckets in use does not gossip usage below a thousandth of a limit. It gossips everything else.
func TestGossip_MinorUsage(t *testing.T) {
	t.Parallel()
	const full = table.UnpackedPerShard
	for _, tc := range []struct {
		name          string
		others        int // the number of other buckets in the shard
		limit, window int64
		requests      int64
		refund        bool
		known         int64 // how many units the peer knows to be spent
	}{
		{name: "few buckets", limit: 10_000, window: 60, requests: 1, known: 1},
		{name: "small limit", others: full, limit: 1000, window: 60, requests: 1, known: 1},
		{name: "minor", others: full, limit: 10_000, window: 60, requests: 9, known: 0},
		{name: "minor, from the headroom", others: full - 1, limit: 10_000, window: 60, requests: 9, known: 0},
		{name: "a thousandth, after the headroom", others: full - 1, limit: 10_000, window: 60, requests: 10, known: 10},
		{name: "a thousandth", others: full, limit: 10_000, window: 60, requests: 10, known: 10},
		{name: "refund", others: full, limit: 10_000, window: 60, requests: 3, refund: true, known: 2},
		{name: "long window", others: full, limit: 10_000, window: 86_400, requests: 1, known: 1},
	} {
		c, rl := newTellers("a", "b"), rule.Rule{Limit: tc.limit, Window: tc.window, Algorithm: rule.SlidingWindow}
		take := func(subject int) []rule.Charge { // All these buckets are in one shard.
			charges := []rule.Charge{{Bucket: rule.BucketID{1: byte(subject)}, Rule: rl, Cost: 1}}
			if o, _ := c.ledgers[0].Take(c.now, charges, make([]rule.Verdict, 1), nil, &wire.Outbox{}); o != rule.Admitted {
				t.Fatalf("%s: %v", tc.name, o)
			}
			return charges
		}
		for i := range tc.others {
			take(1 + i)
		}
		var charges []rule.Charge
		for range tc.requests {
			charges = take(0)
		}
		if tc.refund {
			c.ledgers[0].Refund(charges)
		}
		c.gossip(0, 1<<20)
		if known := tc.limit - c.ledgers[1].Peek(c.now, charges[0]).Remaining; known != tc.known {
			t.Errorf("%s: the peer knows of %d units, want %d", tc.name, known, tc.known)
		}
	}
}

// In a full shard, a bucket that is used once is packed at once. A bucket that is used often soon stays unpacked.
func TestTake_FullShardKeepsFrequentBuckets(t *testing.T) {
	t.Parallel()
	c, rl := newTellers("a"), rule.Rule{Limit: 1000, Window: 60, Algorithm: rule.SlidingWindow}
	unpackedAfterTake := func(subject int) bool {
		charges := []rule.Charge{{Bucket: rule.BucketID{1: byte(subject), 2: byte(subject >> 8)}, Rule: rl, Cost: 1}}
		if o, _ := c.ledgers[0].Take(c.now, charges, make([]rule.Verdict, 1), nil, &wire.Outbox{}); o != rule.Admitted {
			t.Fatal(o)
		}
		return *c.ledgers[0].Shards[0].Lookup(&charges[0].Bucket)&table.EntryUnpacked != 0
	}
	for i := range table.UnpackedPerShard {
		unpackedAfterTake(i)
	}
	rare, frequent := 0, 0
	for i := range 200 {
		rare += sim.Btoi(unpackedAfterTake(1000 + i))
	}
	for range 200 {
		frequent += sim.Btoi(unpackedAfterTake(2000))
	}
	if rare > 10 || frequent < 160 {
		t.Errorf("of 200 requests each, %d left a rare bucket unpacked and %d a frequent one; want at most 10, at least 160", rare, frequent)
	}
}
