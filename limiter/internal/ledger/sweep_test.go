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
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// inOneShard returns bucket IDs that all belong to the first shard.
func inOneShard(count int) (ids []rule.BucketID) {
	for i := uint64(0); len(ids) < count; i++ {
		var id rule.BucketID
		binary.LittleEndian.PutUint64(id[8:], rule.Mix64(i))
		if rule.ShardOf(&id) == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// receiveUpdate hands l a packet with one update. It fills in the fields of h other than Inc and Seq.
func receiveUpdate(l *ledger.Ledger, now rule.Instant, from string, h wire.Header, name *wire.BucketName, c *wire.Counters) {
	h.Kind, h.Sender, h.Clock = wire.TypeUpdates, rule.NodeHash(from), now.Millis
	packet := append(wire.AppendHeader(nil, h), 1)
	l.Receive(now, from, wire.AppendCounters(wire.AppendBucket(packet, name), c), &wire.Outbox{})
}

// The extra visits skip buckets, but none that is over its limit. They find each excess long before the bucket's regular turn.
func TestTidy_FindsEveryExcess(t *testing.T) {
	t.Parallel()
	const buckets, limit, visitsForAll = 200, 1000, 16
	for _, peers := range []int{1, 3, 7, 12} {
		for _, unpacked := range []int{0, table.UnpackedPerShard} {
			rng := rand.New(rand.NewPCG(uint64(peers), 1))
			c := newTellers("a")
			l := c.ledgers[0]
			l.UnpackedPerShard = unpacked
			sh := &l.Shards[0]
			ids, used := inOneShard(buckets), make([]int64, buckets)
			var want uint64
			// Each node uses about an equal part. In turn, each is the one that spends last.
			for step := range 1 + peers {
				want = 0
				for i, id := range ids {
					rl := rule.Rule{Limit: limit, Window: 60, Algorithm: [...]rule.Algorithm{rule.FixedWindow, rule.SlidingWindow}[i/100]}
					units := int64(limit/(1+peers)) + rng.Int64N(7) - 3
					if i%3 == 0 { // or the last one uses nearly all
						units = 1 + int64(step/peers)*(limit-1)
					}
					if node := (i/3 + step) % (1 + peers); node == 0 {
						l.Take(c.now, []rule.Charge{{Bucket: id, Rule: rl, Cost: units}}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
					} else {
						name := wire.BucketName{ID: id, Rule: rl, N: rule.GridOf(&rl).At(c.now.Millis)}
						counters := wire.Counters{Limit: limit}
						counters.Set(0, units*rule.Unit, units*rule.Unit)
						receiveUpdate(l, c.now, fmt.Sprint("peer", node), wire.Header{Inc: 1, Seq: 1}, &name, &counters)
					}
					used[i] += units
					want += uint64(max(used[i]-limit, 0) * rule.Unit)
				}
				for range visitsForAll {
					l.Tidy(sh, 4)
				}
			}
			if got := sh.Stats.Audit.Over; got != want || want == 0 {
				t.Errorf("%d peers, %d unpacked: found %d milliunits over, want %d and not 0", peers, unpacked, got, want)
			}
		}
	}
}

// Ended buckets with short windows are freed within seconds, and the others within a minute.
func TestTidy_FreesEndedBuckets(t *testing.T) {
	t.Parallel()
	const buckets, callsPerSecond = 400, 5
	for window, seconds := range map[int64]int{10: 2, 60: 60} {
		c := newTellers("a")
		l := c.ledgers[0]
		sh := &l.Shards[0]
		rl := rule.Rule{Limit: 1000, Window: window, Algorithm: rule.SlidingWindow}
		for _, id := range inOneShard(buckets) {
			l.Take(c.now, []rule.Charge{{Bucket: id, Rule: rl, Cost: 1}}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
		}
		if sh.Live != buckets {
			t.Fatalf("%d buckets were made, want %d", sh.Live, buckets)
		}
		c.now.Millis += 180_000
		c.now.Mono += 180e9
		sim.Allow(l, c.now)
		l.Advance(sh, c.now.Millis)
		for range seconds * callsPerSecond {
			l.Tidy(sh, 4)
		}
		if sh.Live != 0 {
			t.Errorf("window of %d s: %d buckets are left after %d s, want 0", window, sh.Live, seconds)
		}
	}
}

// A token bucket that is full again stays for its client's next request, unless its window is short. All go within a minute.
func TestTidy_KeepsFullTokenBucketsBriefly(t *testing.T) {
	t.Parallel()
	const buckets, callsPerSecond = 400, 5
	for window, kept := range map[int64]bool{10: false, 60: true} {
		c := newTellers("a")
		l := c.ledgers[0]
		sh := &l.Shards[0]
		rl := rule.Rule{Limit: 100, Burst: 100, Window: window, Algorithm: rule.TokenBucket}
		for _, id := range inOneShard(buckets) {
			l.Take(c.now, []rule.Charge{{Bucket: id, Rule: rl, Cost: 1}}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
		}
		c.now.Millis += 2000
		c.now.Mono += 2e9
		sim.Allow(l, c.now)
		l.Tokens.Tick(c.now, &wire.Outbox{})
		for range 2 * callsPerSecond {
			l.Tidy(sh, 4)
		}
		if kept != (sh.Live > buckets*3/4) {
			t.Errorf("window of %d s: %d of %d buckets are left after 2 s; most should be kept: %t", window, sh.Live, buckets, kept)
		}
		for range 58 * callsPerSecond {
			l.Tidy(sh, 4)
		}
		if sh.Live != 0 {
			t.Errorf("window of %d s: %d buckets are left after a minute, want 0", window, sh.Live)
		}
	}
}

// The extra visits also find each token bucket whose counts exceed its burst, although they have skipped it before.
func TestTidy_FindsEveryExcessOfTokens(t *testing.T) {
	t.Parallel()
	const buckets, burst, peers, visitsForAll = 200, 100, 4, 16
	for _, unpacked := range []int{0, table.UnpackedPerShard} {
		rng := rand.New(rand.NewPCG(uint64(unpacked), 2))
		c := newTellers("a")
		l := c.ledgers[0]
		l.UnpackedPerShard = unpacked
		sh := &l.Shards[0]
		ids, used := inOneShard(buckets), make([]int64, buckets)
		rl := rule.Rule{Limit: 1, Burst: burst, Window: 3600, Algorithm: rule.TokenBucket} // no refill to speak of
		var want uint64
		for node := range 1 + peers {
			want = 0
			for i, id := range ids {
				units := burst/(1+peers) + rng.Int64N(5) - 2
				if node == 0 {
					l.Take(c.now, []rule.Charge{{Bucket: id, Rule: rl, Cost: units}}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
				} else {
					tokenbucket.EnsurePeer(sh.Get(&id).Tokens.EnsureLoans(), uint16(node)).Counted = units
					l.Trim(sh, c.now.Mono)
				}
				used[i] += units
				want += uint64(max(used[i]-burst, 0) * rule.Unit)
			}
			for range visitsForAll {
				l.Tidy(sh, 4)
			}
		}
		if got := sh.Stats.Audit.Over; got != want || want == 0 {
			t.Errorf("%d unpacked: found %d milliunits over, want %d and not 0", unpacked, got, want)
		}
	}
}
