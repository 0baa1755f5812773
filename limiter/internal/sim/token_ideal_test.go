package sim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// tokenClient sends requests to a token bucket of a connected cluster, and keeps one ideal, central bucket beside it. The ideal
// bucket is charged with what the cluster admits. Its amounts are in milliunits.
type tokenClient struct {
	*Sim
	rl    rule.Rule
	lack  int64 // what the ideal bucket lacked to be full at the time at
	at    int64
	skip  int64 // the milliseconds by which pause may delay a gossip round
	worst int64 // the most whole tokens by which the cluster has been seen to lag behind the ideal bucket
}

func newTokenClient(seed uint64, nodes int, rl rule.Rule, off rule.Safeguards) *tokenClient {
	rl.Algorithm = rule.TokenBucket
	c := &tokenClient{Sim: RestingSim(seed, nodes, rl), rl: rl}
	c.skip = c.millisFor(rl.Burst*rule.Unit) / 200 / 50 * 50
	for _, n := range c.Nodes {
		SwitchOff(off)(n.Led)
	}
	return c
}

// millisFor returns the milliseconds in which the ideal bucket gains the given milliunits.
func (c *tokenClient) millisFor(milliunits int64) int64 {
	return rule.CeilDiv(max(milliunits, 0)*c.rl.Window, c.rl.Limit)
}

// ideal returns what the ideal bucket holds.
func (c *tokenClient) ideal() int64 {
	return c.rl.Burst*rule.Unit - max(c.lack-(c.Now-c.at)*c.rl.Limit/c.rl.Window, 0)
}

// tolerance is 5 % of the burst and one token.
func (c *tokenClient) tolerance() int64 { return c.rl.Burst*rule.Unit/20 + rule.Unit }

// pause lets time pass, with a gossip round every 50 ms. To save time, it leaves rounds out while no node has anything to send.
func (c *tokenClient) pause(ms int64) {
	shard := rule.ShardOf(&c.Buckets[0].ID)
	for to := c.Now + ms; c.Now < to; {
		step := 50 - c.Now%50
		if len(c.net) > 0 {
			step = 1
		} else if !slices.ContainsFunc(c.Nodes, func(n *SimNode) bool { return n.Led.Shards[shard].Pending() }) {
			step += c.skip
		}
		if c.Advance(min(step, to-c.Now)); c.Now%50 == 0 {
			c.Gossip()
		}
	}
	if ms > 100 {
		c.Heartbeats()
	}
}

// take sends a request to a node, and waits for the verdict.
func (c *tokenClient) take(node int, cost int64) rule.Verdict {
	n, r := c.Nodes[node], c.NewRequest([]int{0}, func(int64) int64 { return cost }, false)
	for c.Attempt(n, r); len(n.Waiting) > 0; {
		if c.Advance(1); c.Now%50 == 0 {
			c.Gossip()
		}
	}
	if r.Verdicts[0].Outcome == rule.Admitted {
		c.lack, c.at = (c.rl.Burst+cost)*rule.Unit-c.ideal(), c.Now
	}
	return r.Verdicts[0]
}

// checkRemaining checks that every node reports what the ideal bucket holds. The updates must have had time to arrive. A node
// may not have heard of the refill of the last 100 ms.
func (c *tokenClient) checkRemaining() {
	for _, n := range c.Nodes {
		got := n.Led.Peek(c.Instant(n), c.One(0).Charges[0]).Remaining
		lag := c.ideal()/rule.Unit - got
		if c.worst = max(c.worst, lag); lag*rule.Unit > c.tolerance()+100*c.rl.Limit/c.rl.Window || lag < -1 {
			c.fail("ideal: Remaining at %s is %d, and the ideal bucket holds %d milliunits", n.ID, got, c.ideal())
		}
	}
}

// checkRefusal checks that the ideal bucket would have refused the cost too.
func (c *tokenClient) checkRefusal(cost int64) {
	spare := c.ideal() - cost*rule.Unit
	if c.worst = max(c.worst, spare/rule.Unit); spare > c.tolerance() {
		c.fail("ideal: a cost of %d is refused, and the ideal bucket holds %d milliunits", cost, c.ideal())
	}
}

// checkRetry checks that a retry at the time that the refusal v names passes, and that this time is not much later than needed.
func (c *tokenClient) checkRetry(node int, cost int64, v rule.Verdict) {
	if latest := rule.CeilDiv(c.millisFor(cost*rule.Unit-c.ideal()+c.tolerance()), 1000); v.RetryAfter > max(latest, 1) {
		c.fail("ideal: Retry-After is %d for a cost of %d, want %d at most", v.RetryAfter, cost, latest)
	}
	if c.pause(v.RetryAfter * 1000); c.take(node, cost).Outcome != rule.Admitted {
		c.fail("ideal: a cost of %d is refused again after a Retry-After of %d", cost, v.RetryAfter)
	}
}

// tokenPatterns names the LoadPatterns that are compared with the ideal bucket.
var tokenPatterns = []string{"one node", "two nodes", "round robin", "random"}

// tokenRules have short and long windows, and bursts below, at and above the limit.
var tokenRules = []rule.Rule{
	{Limit: 60, Window: 60, Burst: 12}, {Limit: 100, Window: 60, Burst: 100}, {Limit: 10, Window: 1, Burst: 20},
	{Limit: 100, Window: 1, Burst: 100}, {Limit: 1000, Window: 3600, Burst: 1000}, {Limit: 5, Window: 86_400, Burst: 5},
}

// idealTokenSchedule runs a client that spends parts of the burst, pauses, changes its cost, and sometimes asks for too much. Any
// 48 seeds in a row cover 3 and 9 nodes with all tokenPatterns and tokenRules.
func idealTokenSchedule(seed uint64, off rule.Safeguards) *tokenClient {
	nodes, pattern := []int{3, 9}[seed%2], tokenPatterns[seed/2%4]
	c := newTokenClient(seed, nodes, tokenRules[seed/8%6], off)
	rng, burst, sent := rand.New(rand.NewPCG(seed, 9)), c.rl.Burst, 0
	for range 6 {
		// The client spends a part of the burst, or goes on until it is refused. It sends at once, or a little below the rate.
		units := 1 + rng.Int64N(burst*2/3)
		cost := []int64{1 + burst/200, 1 + burst/200, 1 + rng.Int64N(units), units}[rng.IntN(4)]
		gap := c.millisFor(cost*rule.Unit) * 10 / 9 * int64(Btoi(rng.IntN(4) == 0))
		if gap == 0 && rng.IntN(3) == 0 {
			units = 2 * burst
		}
		for ; units >= cost && c.Failure == ""; units -= cost {
			node := LoadPatterns[pattern](c.Sim, sent) % nodes
			sent++
			if v := c.take(node, cost); v.Outcome != rule.Admitted {
				c.checkRefusal(cost)
				if pattern != "one node" { // Retry-After can be true only once the node has heard what the others have spent.
					c.pause(100)
					v = c.take(node, cost)
				}
				if v.Outcome != rule.Admitted {
					c.checkRetry(node, cost, v)
				}
				break
			}
			c.pause(gap)
		}
		c.pause(150 + rng.Int64N(c.millisFor(burst*rule.Unit-c.ideal())*5/4+1))
		c.checkRemaining()
	}
	if c.Failure != "" {
		c.Failure += fmt.Sprintf("; client %d, %s of %d, %+v", seed, pattern, nodes, c.rl)
	}
	return c
}

// On a connected cluster, a client gets what one ideal bucket gives, within 5 % and one token.
func TestTokens_LikeAnIdealBucket_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("one goroutine, so nothing for the race detector")
	}
	for seed := range uint64(max(*SimSchedules/40, 48)) {
		c := idealTokenSchedule(seed+*SimFirst, 0)
		if c.Failure != "" {
			t.Error(c.Failure)
		}
		t.Logf("client %d, %d nodes, %+v: at most %d tokens behind, %d bytes", seed+*SimFirst, len(c.Nodes), c.rl, c.worst, c.Bytes)
	}
}

// A client that stays on one node and pauses gets the whole refill. The last case is from Gubernator's TestLeakyBucket. It
// leaves only a sixth of a token to spare, which is less than nine nodes may lag behind.
func TestTokens_RefillAfterAPause(t *testing.T) {
	t.Parallel()
	type step struct{ after, count, cost int64 }
	for _, tc := range []struct {
		rl    rule.Rule
		steps []step
		nodes []int
	}{
		{rule.Rule{Limit: 60, Window: 60, Burst: 12}, []step{{0, 4, 1}, {5000, 12, 1}}, []int{3, 9}},
		{rule.Rule{Limit: 60, Window: 60, Burst: 60}, []step{{0, 15, 1}, {17_000, 60, 1}}, []int{3, 9}},
		{rule.Rule{Limit: 10, Window: 30, Burst: 10}, []step{{0, 3, 1}, {6500, 1, 9}}, []int{3, 9}},
		{rule.Rule{Limit: 10, Window: 30, Burst: 10}, []step{{0, 1, 1}, {1000, 1, 1}, {1000, 1, 1}, {4500, 1, 9}}, []int{3}},
	} {
		for _, nodes := range tc.nodes {
			c := newTokenClient(1, nodes, tc.rl, 0)
			c.skip = 0
			for _, st := range tc.steps {
				c.pause(st.after)
				for i := range st.count {
					v := c.take(0, st.cost)
					if want := c.ideal() / rule.Unit; i == 0 && (v.Remaining < want-1 || v.Remaining > want) {
						t.Errorf("%d nodes, %+v, %+v: Remaining is %d, want %d", nodes, tc.rl, st, v.Remaining, want)
					}
				}
			}
			if c.Refused > 0 || c.Failure != "" {
				t.Errorf("%d nodes, %+v, %v: %d refused, %d admitted %s", nodes, tc.rl, tc.steps, c.Refused, c.Admitted, c.Failure)
			}
		}
	}
}

// After a refund of tokens from the node's own share, every node reports what the ideal bucket would hold without the charge.
func TestTokens_RemainingAfterARefund(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 9} {
		for _, held := range []int64{0, 200, 2000, 20_000} {
			c := newTokenClient(1, nodes, rule.Rule{Limit: 9000, Window: 60, Burst: 9000}, 0)
			c.take(1, 900)
			lack, at := c.lack, c.at
			c.take(0, 800)
			c.pause(held)
			c.Refund(c.Nodes[0])
			c.lack, c.at = lack, at
			c.pause(1000)
			if c.checkRemaining(); c.Failure != "" {
				t.Errorf("%d nodes, a refund after %d ms: %s", nodes, held, c.Failure)
			}
		}
	}
}

// Retry-After is true for a cost of the whole burst, although a small lack refills only at the rate of the node that has it.
func TestTokens_RetryForTheWholeBurst(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 9} {
		for _, spent := range []int64{1, 2, 30} {
			for node := range 2 {
				c := newTokenClient(1, nodes, rule.Rule{Limit: 100, Window: 600, Burst: 100}, 0)
				c.take(0, spent)
				c.pause(200)
				v := c.take(node, 100)
				if c.pause(v.RetryAfter * 1000); v.Outcome != rule.Refused || c.take(node, 100).Outcome != rule.Admitted {
					t.Errorf("%d nodes, %d spent, node %d: no pass after %+v", nodes, spent, node, v)
				}
			}
		}
	}
}

// A bucket that is little used causes no claims.
func TestTokens_NoClaims(t *testing.T) {
	t.Parallel()
	bytes := func(cost int64, off rule.Safeguards) int64 {
		c := newTokenClient(1, 3, rule.Rule{Limit: 100, Window: 10, Burst: 100}, off)
		c.take(0, cost)
		c.pause(5000)
		return c.Bytes
	}
	for cost, claims := range map[int64]bool{3: false, 4: true} {
		if extra := bytes(cost, 0) - bytes(cost, rule.ClaimSpill); (extra != 0) != claims {
			t.Errorf("after a cost of %d, claims take %d bytes", cost, extra)
		}
	}
}

// One tenant has more buckets that claim refill than a shard can list. Another tenant's bucket still refills at the whole rate.
func TestTokens_RefillBesideAFlood(t *testing.T) {
	t.Parallel()
	c := newTokenClient(1, 3, rule.Rule{Limit: 60, Window: 60, Burst: 12}, 0)
	n, slow := c.Nodes[0], rule.Rule{Limit: 12, Window: 3600, Algorithm: rule.TokenBucket, Burst: 12}
	n.Led.MaxPerShard = 10_000
	for i := range 600 {
		charge := rule.Charge{Bucket: c.Buckets[0].ID, Rule: slow, Cost: 2, Tenant: 7}
		charge.Bucket[0], charge.Bucket[1], charge.Bucket[2] = byte(i), byte(i>>8), ^charge.Bucket[2]
		if got, _ := n.Led.Take(c.Instant(n), []rule.Charge{charge}, make([]rule.Verdict, 1), nil, &wire.Outbox{}); got != rule.Admitted {
			t.Fatalf("bucket %d of the flood: outcome %d", i, got)
		}
	}
	c.pause(200)
	c.take(0, 4)
	c.pause(4500)
	if v := c.take(0, 12); v.Outcome != rule.Admitted {
		t.Errorf("after the refill: %+v", v)
	}
}

// A client empties its bucket, and spends all refill under a lowered burst. A restart does not make the node forget that the
// bucket is still nearly empty under the old burst.
func TestTokens_BurstRaisedAgainAfterARestart(t *testing.T) {
	t.Parallel()
	for _, rl := range []rule.Rule{{Limit: 300, Window: 10, Burst: 300}, {Limit: 300, Window: 600, Burst: 900}} {
		c := newTokenClient(1, 1, rl, 0)
		c.take(0, rl.Burst)
		c.Do(Step{Op: opLimit, a: rl.Limit, b: 30})
		c.pause(c.millisFor(30 * rule.Unit))
		c.take(0, 30)
		c.Kill(c.Nodes[0])
		c.Start(c.Nodes[0], StartKeep)
		for range 12 {
			c.pause(c.millisFor(30 * rule.Unit))
			c.take(0, 30)
		}
		c.pause(c.millisFor(33 * rule.Unit))
		c.sweep(c.Nodes[0])
		c.Do(Step{Op: opLimit, a: rl.Limit, b: rl.Burst})
		if c.take(0, 300).Outcome == rule.Admitted || c.take(0, 30).Outcome != rule.Admitted || c.Failure != "" {
			t.Errorf("%+v: the bucket must hold at least 30 tokens and fewer than 300. %s", rl, c.Failure)
		}
	}
}

// spillSchedule keeps the shares of one or two nodes nearly empty while the others are full, so that all refill is claimed and
// spent. Meanwhile packets are lost, repeated and delayed, nodes restart, and the roster and the rule change.
func spillSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 10)), p: schedule{Seed: seed}}
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 2 + g.rng.IntN(4)
	g.total = o.Nodes
	o.loss, o.repeat, o.Delay, o.Slots, o.Full = g.pick(0, 0, 10), g.pick(0, 30), int64(g.pick(1, 1, 300)), 8, g.pick(0, 64)
	r.crash, r.reboot, r.rosters, r.limits = g.pick(0, 0, 40), g.pick(0, 50), g.pick(0, 0, 30), g.pick(0, 0, 60)
	r.pauses, r.replays, r.refunds, r.resets, r.leaves = g.pick(0, 30), g.pick(0, 100), g.pick(0, 60), g.pick(0, 0, 20), g.pick(0, 0, 20)
	rl := rule.Rule{Limit: int64(g.pick(100, 1000)), Window: int64(g.pick(2, 10, 60)), Algorithm: rule.TokenBucket}
	rl.Burst = g.burst(rl.Limit)
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	fill, busy := rl.Burst*rl.Window*1000/rl.Limit, 1+g.rng.IntN(2)
	for range 40 {
		g.faults()
		g.add(Step{Op: opHorizon, a: 20_000})
		for range g.pick(0, 1, 3) {
			g.add(Step{Op: opHoard, Node: g.rng.IntN(busy), a: int64(g.pick(5, 10, 30) * 3 / o.Nodes)})
		}
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(cmp.Or(fill/int64(g.pick(4, 20)), 1))})
		for node := range g.total {
			g.add(Step{Op: opGossip, Node: node})
			g.add(Step{Op: opAdvance, a: int64(g.pick(0, 2))})
		}
		switch g.rng.IntN(8) {
		case 0:
			g.add(Step{Op: opDrain})
		case 1:
			g.add(Step{Op: opSweep, Node: g.rng.IntN(g.total)})
		}
	}
	g.add(Step{Op: opDrain})
	return &g.p
}

func TestLedger_NeverOverWithSpill(t *testing.T) {
	t.Parallel()
	if p, failure, _ := RunSchedules(*SimSchedules/(10+40*Btoi(RaceEnabled)), spillSchedule, nil); p != nil {
		p, failure = Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}
