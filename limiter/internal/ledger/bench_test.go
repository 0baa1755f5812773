package ledger_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// BenchmarkCluster measures what one request costs three ledgers together, with gossip and sweeps but without a network. Each
// request has a random key and goes to a random node. There are 40,000 requests in a simulated second.
func BenchmarkCluster(b *testing.B) {
	for _, c := range []struct{ keys, limit int64 }{{100, 1e9}, {300_000, 1e9}, {300_000, 100}} {
		b.Run(fmt.Sprintf("keys=%d/limit=%d", c.keys, c.limit), func(b *testing.B) {
			benchCluster(b, uint64(c.keys), rule.Rule{Limit: c.limit, Window: 60, Algorithm: rule.SlidingWindow})
		})
	}
}

func benchCluster(b *testing.B, keys uint64, rl rule.Rule) {
	const perMilli, maxBuckets = 40, 1 << 21
	names := []string{"a", "b", "c"}
	c := &tellers{now: rule.Instant{Millis: sim.TestStart, Mono: 1}, sent: make([]int, len(names))}
	for _, name := range names {
		records, _, _, err := table.LoadRecords(b.TempDir(), int(keys), "boot", 0)
		if err != nil {
			b.Fatal(err)
		}
		defer records.Unmap()
		l := ledger.New(table.Config{Self: name, Inc: 1, SkewMillis: 1000, MaxBuckets: maxBuckets, Records: records})
		sim.Allow(l, c.now)
		l.SetState(rule.State{HorizonMillis: 1 << 50, Strict: true, Rosters: []rule.Roster{{Index: 1, Nodes: names}}})
		c.ledgers = append(c.ledgers, l)
	}
	rng := rand.New(rand.NewPCG(1, 1))
	var charges [1]rule.Charge
	var verdicts [1]rule.Verdict
	var out wire.Outbox
	requests := 0
	request := func() {
		var id rule.BucketID
		binary.LittleEndian.PutUint64(id[8:], rule.Mix64(rng.Uint64N(keys)))
		charges[0] = rule.Charge{Bucket: id, Rule: rl, Cost: 1}
		if o, _ := c.ledgers[rng.IntN(len(names))].Take(c.now, charges[:], verdicts[:], nil, &out); o != rule.Admitted {
			b.Fatalf("%+v", verdicts[0])
		}
		if requests++; requests%perMilli == 0 {
			c.passMillisecond()
		}
	}
	for range 2 * keys {
		request()
	}
	clear(c.sent)
	b.ReportAllocs()
	for b.Loop() {
		request()
	}
	b.ReportMetric(float64(c.sent[0]+c.sent[1]+c.sent[2])/float64(b.N), "sent_B/op")
}

// passMillisecond advances the time, and does the background work that is due, as package limiter would.
func (c *tellers) passMillisecond() {
	c.now.Millis++
	c.now.Mono += 1e6
	for i, l := range c.ledgers {
		if c.now.Millis%50 == 0 {
			c.gossip(i, rule.DefaultGossipBytes/20)
		}
		if c.now.Millis%200 == 0 {
			tidy(l, c.now)
		}
		if c.now.Millis%2000 == 0 {
			sim.Allow(l, c.now)
		}
	}
}
