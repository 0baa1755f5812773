package ledger_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// An update does the same to a packed bucket as to an unpacked one, and both send the same updates.
func TestMerge_PackedEqualsUnpacked(t *testing.T) {
	t.Parallel()
	stayedPacked := 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1000))
		now := rule.Instant{Millis: sim.TestStart, Mono: 1}
		packed, unpacked := recordingLedger(now), recordingLedger(now)
		packed.UnpackedPerShard = 0
		id, peers := inOneShard(1)[0], 1+rng.IntN(12)
		rl := rule.Rule{Limit: 1 << rng.IntN(30), Window: 60, Algorithm: rule.Algorithm(1 + rng.IntN(2))}
		sh := &packed.Shards[0]
		for step := range uint64(100) {
			now.Millis += rng.Int64N(2000)
			now.Mono = (now.Millis - sim.TestStart) * 1e6
			var sent [2][]byte
			for i, l := range []*ledger.Ledger{packed, unpacked} {
				sim.Allow(l, now)
				sent[i] = randomStep(rand.New(rand.NewPCG(seed, step)), l, now, rule.Charge{Bucket: id, Rule: rl}, peers, step)
			}
			if !bytes.Equal(sent[0], sent[1]) {
				t.Fatalf("seed %d, step %d: sent %x, want %x", seed, step, sent[0], sent[1])
			}
			packed.Trim(sh, now.Mono)
			got, want := sh.Peek(&id), unpacked.Shards[0].Peek(&id)
			if got == nil && want == nil {
				continue
			}
			if !bytes.Equal(packed.Records.AppendPacked(nil, got), unpacked.Records.AppendPacked(nil, want)) {
				t.Fatalf("seed %d, step %d: got %+v, want %+v", seed, step, got, want)
			}
			if !got.Packable(now.Mono) { // for a while after a refusal
				continue
			}
			if sh.PackedCanWait(sh.Arena.Next(0)) && !want.CanWait() {
				t.Fatalf("seed %d, step %d: the sweep would skip %+v, want it examined", seed, step, want)
			}
			if len(sh.Slab) == 0 {
				stayedPacked++
			}
			sh.Slab, sh.Free = nil, nil // so that the next step shows whether it needs a struct
		}
	}
	if stayedPacked < 15_000 {
		t.Errorf("the bucket stayed packed in %d steps, want at least half of 30,000", stayedPacked)
	}
}

// Updates for many packed buckets make a shard crowded, until they stop. As many updates for a few buckets do not, so a client
// of a large limit still sees each of its requests on every node.
func TestMerge_CrowdsTheShard(t *testing.T) {
	t.Parallel()
	ids := inOneShard(400)
	now := rule.Instant{Millis: sim.TestStart, Mono: 1}
	l := recordingLedger(now)
	l.UnpackedPerShard, l.Room.Max = 0, 1<<20
	sh := &l.Shards[0]
	rl := rule.Rule{Limit: 1000, Window: 3600, Algorithm: rule.SlidingWindow}
	for _, c := range []struct {
		buckets int
		crowded bool
	}{{400, true}, {100, false}} {
		for i := range 2000 { // ten seconds
			now.Mono += 5e6
			name := wire.BucketName{ID: ids[i%c.buckets], Rule: rl, N: rule.GridOf(&rl).At(now.Millis), Tenant: 7}
			receiveUpdate(l, now, "peer0", wire.Header{Inc: 1, Seq: uint64(now.Mono)}, &name, &wire.Counters{Limit: rl.Limit})
			l.PackIdle(sh, now.Mono, 1)
		}
		if got := sh.Crowded(); got != c.crowded {
			t.Errorf("with updates for %d buckets, Crowded is %t, want %t", c.buckets, got, c.crowded)
		}
	}
}

// recordingLedger returns the ledger of a single node, with records in memory.
func recordingLedger(now rule.Instant) *ledger.Ledger {
	const slots = 64
	records := table.NewRecords(make([]uint64, mapped.HeaderWords+slots*mapped.SlotWords), slots, "boot", 0)
	l := ledger.New(table.Config{Self: "a", Inc: 1, SkewMillis: 1000, MaxBuckets: 1 << 10, Records: records})
	sim.Allow(l, now)
	l.SetState(rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: []string{"a"}}}})
	for i := range 12 { // so that the peers' order is not that of their first updates
		l.Peers.Add(fmt.Sprint("peer", i))
	}
	return l
}

// randomStep does something to the bucket of c: mostly an update arrives. It returns the packet that l has sent, if any.
func randomStep(rng *rand.Rand, l *ledger.Ledger, now rule.Instant, c rule.Charge, peers int, step uint64) (sent []byte) {
	switch rng.IntN(12) {
	case 0:
		c.Cost = 1 + rng.Int64N(400)
		l.Take(now, []rule.Charge{c}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
	case 1:
		l.Updates(now, rule.MaxPacket, wire.TypeUpdates, func(packet []byte) { sent = slices.Clone(packet) })
	case 2: // what loans leave behind
		if b := l.Shards[0].Get(&c.Bucket); b != nil && len(b.Peers) > 0 && len(b.Subwindows) > 0 {
			k := &b.Peers[rng.IntN(len(b.Peers))]
			k.Denied, k.AskSubwindow = uint8(1+rng.IntN(255)), k.N-rng.Int64N(200)
			b.Subwindows[0].AddTransfer(wire.TransferCounter{Peer: k.Peer, Kind: wire.TransferKind(rng.IntN(2))}, rng.Int64N(1e6))
		}
	default:
		name := wire.BucketName{ID: c.Bucket, Rule: c.Rule}
		switch rng.IntN(30) {
		case 0:
			name.Rule.Window++
		case 1:
			name.Tenant = rule.Tenant(1 + rng.IntN(2))
		}
		name.N = rule.GridOf(&name.Rule).At(now.Millis) - rng.Int64N(2)
		h := wire.Header{Inc: 1 + (step+rng.Uint64N(20))/50, Seq: 10*step + rng.Uint64N(100)}
		receiveUpdate(l, now, fmt.Sprint("peer", rng.IntN(peers)), h, &name, randomCounters(rng, c.Rule.Limit))
	}
	return sent
}

func randomCounters(rng *rand.Rand, limit int64) *wire.Counters {
	rarely := func(n int64) int64 { return rng.Int64N(n) * int64(rule.Bit(rng.IntN(8) == 0)) }
	c := &wire.Counters{
		Limit: [...]int64{limit, 0, 2 * limit}[rarely(3)], Base: rng.Int64N(limit) * rule.Unit,
		Wait: uint8(rarely(33)), Lost: rarely(2) == 1, Inexact: uint32(rarely(wire.AllInexact)),
	}
	most := int64(2) << rng.IntN(12)
	for age := range rng.Int64N(wire.SentSubwindows + 1) {
		used := rng.Int64N(most)
		c.Set(age, used*rule.Unit, (used+rarely(200)-rarely(200))*rule.Unit)
	}
	return c
}
