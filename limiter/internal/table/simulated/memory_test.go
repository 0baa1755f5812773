package simulated_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// ledgerFixture is a ledger on a mapped file, with buckets in use.
type ledgerFixture struct {
	l      *ledger.Ledger
	rule   rule.Rule
	now    rule.Instant
	peers  []string // that say of every bucket what they used
	rng    *rand.Rand
	tenant rule.Tenant
}

func newLedgerFixture(tb testing.TB, buckets, peers int) *ledgerFixture {
	tb.Helper()
	records, _, _, err := table.LoadRecords(tb.TempDir(), buckets, "boot", 0)
	if err != nil {
		tb.Fatal(err)
	}
	if err := records.LoadTenants(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := records.Unmap(); err != nil {
			tb.Error(err)
		}
	})
	f := &ledgerFixture{
		// One policy may fill a quarter; here it fills all.
		l:    ledger.New(table.Config{Self: "a", Inc: 3, SkewMillis: 1000, MaxBuckets: 5 * buckets, Records: records}),
		rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.SlidingWindow},
		now:  rule.Instant{Millis: sim.TestStart, Mono: 1},
		rng:  rand.New(rand.NewPCG(1, uint64(buckets))),
	}
	nodes := []string{"a"}
	for i := range peers {
		f.peers = append(f.peers, fmt.Sprint("peer", i))
	}
	sim.Allow(f.l, f.now)
	f.l.SetState(rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: append(nodes, f.peers...)}}})
	return f
}

func (f *ledgerFixture) id(i int) rule.BucketID {
	var subject [8]byte
	binary.LittleEndian.PutUint64(subject[:], uint64(i))
	return rule.NewBucketID(&[16]byte{1}, "p", f.rule, subject[:])
}

// spend takes some units of each bucket.
func (f *ledgerFixture) spend(tb testing.TB, buckets int) {
	tb.Helper()
	var out wire.Outbox
	var verdicts [1]rule.Verdict
	var charges [1]rule.Charge
	for i := range buckets {
		charges[0] = rule.Charge{Bucket: f.id(i), Rule: f.rule, Cost: 1 + f.rng.Int64N(16), Tenant: f.tenant}
		if o, _ := f.l.Take(f.now, charges[:], verdicts[:], nil, &out); o != rule.Admitted {
			tb.Fatalf("bucket %d: %+v", i, verdicts[0])
		}
		if err := f.l.Records.Grow(); err != nil { // as the limiter does in the background
			tb.Fatal(err)
		}
	}
}

// hear takes in what the peers spent of each bucket.
func (f *ledgerFixture) hear(buckets int) {
	if f.rule.Algorithm == rule.TokenBucket {
		f.hearTokens(buckets)
		return
	}
	var out wire.Outbox
	s := rule.GridOf(&f.rule)
	for seq, peer := range f.peers {
		var packet []byte
		count := byte(0)
		for i := range buckets {
			if count == 0 {
				packet = append(wire.AppendHeader(packet[:0], wire.Header{Kind: wire.TypeUpdates, Sender: rule.NodeHash(peer), Inc: 2, Seq: uint64(seq+i+10_000_000) + uint64(f.now.Millis-sim.TestStart), Clock: f.now.Millis}), 0)
			}
			name := wire.BucketName{ID: f.id(i), Rule: rule.Rule{Window: f.rule.Window, Algorithm: f.rule.Algorithm}, N: s.At(f.now.Millis)}
			used := rule.Unit * int64(1+i%16)
			c := wire.Counters{Limit: f.rule.Limit, Base: 33 * rule.Unit}
			for age := range min(name.N-s.At(sim.TestStart)+1, rule.SlidingSubwindows) {
				c.Set(age, used, used)
			}
			packet = wire.AppendCounters(wire.AppendBucket(packet, &name), &c)
			if count++; len(packet)+wire.MaxEntry > rule.MaxPacket || i == buckets-1 {
				packet[wire.HeaderLen] = count
				count = 0
				f.l.Receive(f.now, peer, packet, &out)
			}
		}
	}
}

// hearTokens is hear for token buckets.
func (f *ledgerFixture) hearTokens(buckets int) {
	var out wire.Outbox
	var packet []byte
	var reports []*wire.PeerTokens
	for seq, peer := range f.peers {
		p := f.l.Peers.At(uint16(1 + seq))
		tokenbucket.SetClockBound(p, roster.ClockBound{Inc: 2, Mine: f.now.Mono, Theirs: f.now.Mono + 1e12}, f.now.Mono)
		for i := range buckets {
			reports = append(reports, &wire.PeerTokens{
				TokenName: wire.TokenName{ID: f.id(i), Rule: f.rule}, Content: 1 + f.rng.Int64N(33*rule.Unit), Counted: 1 + f.rng.Int64N(16), Age: 1234,
			})
			if len(reports) == 30 || i == buckets-1 {
				f.now.Mono += 1_234_567
				h := wire.Header{Kind: wire.TypeTokenUpdates, Sender: rule.NodeHash(peer), Inc: 2, Seq: uint64(seq + i + 10_000_000), Clock: f.now.Millis}
				packet = sim.AppendTokenUpdates(packet[:0], h, f.now.Mono+1e12, reports...)
				reports = reports[:0]
				f.l.Receive(f.now, peer, packet, &out)
			}
		}
	}
}

// rest sends all updates and packs all buckets.
func (f *ledgerFixture) rest() {
	f.l.Updates(f.now, 1<<40, wire.TypeUpdates, func([]byte) {})
	f.l.TokenUpdates(f.now, 1<<40, 0, func([]byte) {})
	f.now.Mono += int64(1e9)
	for i := range f.l.Shards {
		for range 3 { // the first call may only note that no more buckets arrive
			f.l.PackIdle(&f.l.Shards[i], f.now.Mono, len(f.l.Shards[i].Slab))
		}
	}
}

func (f *ledgerFixture) live() (live, full int) {
	for i := range f.l.Shards {
		sh := &f.l.Shards[i]
		live += sh.Live
		full += len(sh.Slab) - len(sh.Free)
	}
	return live, full
}

func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// sweep does what a node does in about a minute.
func (f *ledgerFixture) sweep() {
	for i := range f.l.Shards {
		f.l.SweepShard(&f.l.Shards[i], f.l.Shards[i].Live)
	}
}

// footprint is what a live bucket takes, once everything is packed and swept: on the heap, which was at before, with all that
// finds it, and of the mapped file.
func (f *ledgerFixture) footprint(tb testing.TB, before uint64, buckets int) (heap, inFile float64) {
	tb.Helper()
	f.rest()
	f.sweep()
	live, full := f.live()
	if live != buckets || full != 0 {
		tb.Fatalf("%d buckets live, %d of them not packed; want %d, 0", live, full, buckets)
	}
	heap = float64(heapBytes()-before) / float64(buckets)
	inFile = float64(8*(mapped.HeaderWords+f.l.Records.Words[table.WordUsed]*mapped.SlotWords)) / float64(buckets)
	if f.tenant != 0 {
		inFile += 4 * float64(f.l.Records.Words[table.WordUsed]) / float64(buckets)
	}
	runtime.KeepAlive(f)
	return heap, inFile
}

// inTokens makes the fixture use token buckets, on a node that has run for a day.
func (f *ledgerFixture) inTokens(tb testing.TB) {
	tb.Helper()
	f.now.Mono = 86_400e9
	f.rule = rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 100}
	if f.l.RanBefore {
		tb.Fatal("not a first start")
	}
}

// A million live token buckets take at most 100 bytes each. They are spent from twice, so that they hold fractions of a unit.
// The lists of claims do not grow with the buckets, and have a bound of their own.
func TestMemory_PerTokenBucket_Long(t *testing.T) { // not parallel: it measures the heap
	longtest.Skip(t)
	if sim.RaceEnabled {
		t.Skip("the race detector takes memory of its own")
	}
	const buckets = 1_000_000
	before := heapBytes()
	f := newLedgerFixture(t, buckets, 2)
	f.tenant = 7
	f.inTokens(t)
	f.l.Disabled = rule.ClaimSpill
	check := func(what string) {
		t.Helper()
		heap, mapped := f.footprint(t, before, buckets)
		t.Logf("%s: %.1f bytes of heap and %.1f of the file for each bucket", what, heap, mapped)
		if heap+mapped > 100 {
			t.Errorf("%s: %.1f bytes of heap and %.1f of the file for each bucket, want at most 100", what, heap, mapped)
		}
	}
	f.spend(t, buckets)
	f.now.Mono += 1_234_567_891
	f.spend(t, buckets)
	check("own content")
	f.hear(buckets)
	check("and those of two peers")

	unclaimed := heapBytes()
	f.l.Disabled = 0
	f.spend(t, buckets/10)
	f.rest()
	if claims := int64(heapBytes() - unclaimed); claims < 1<<20 || claims > 6<<20 {
		t.Errorf("the full lists of claims take %d bytes, want 1 to 6 MiB", claims)
	}
	runtime.KeepAlive(f)
}

// A million live buckets take at most 108 bytes each, the file and what two peers said of them included.
func TestMemory_PerBucket_Long(t *testing.T) { // not parallel: it measures the heap
	longtest.Skip(t)
	if sim.RaceEnabled {
		t.Skip("the race detector takes memory of its own")
	}
	const buckets = 1_000_000
	before := heapBytes()
	f := newLedgerFixture(t, buckets, 2)
	f.tenant = 7
	check := func(what string) {
		t.Helper()
		heap, mapped := f.footprint(t, before, buckets)
		t.Logf("%s: %.1f bytes of heap and %.1f of the file for each bucket", what, heap, mapped)
		if heap+mapped > 108 {
			t.Errorf("%s: %.1f bytes of heap and %.1f of the file for each bucket, want at most 108", what, heap, mapped)
		}
	}
	f.spend(t, buckets)
	check("own counters")
	f.hear(buckets)
	check("and those of two peers")
}

// A bucket that three nodes spend from in every subwindow still has one record. Its stamps take about half of its bytes.
func TestMemory_PerBusyBucket(t *testing.T) {
	t.Parallel()
	const buckets = 500
	f := newLedgerFixture(t, buckets, 2)
	f.rule.Limit = 900
	for range rule.SlidingSubwindows {
		f.spend(t, buckets)
		f.hear(buckets)
		f.now.Millis += 3750
		f.now.Mono += 3750e6
		sim.Allow(f.l, f.now)
	}
	f.rest()
	packed := 0
	for i := range f.l.Shards {
		a := &f.l.Shards[i].Arena
		for at := a.Next(0); at != 0; at = a.Next(at + 1) {
			packed += len(a.Bytes(at))
		}
	}
	t.Logf("%d bytes for each packed bucket", packed/buckets)
	if slots, _ := f.l.Records.Usage(); slots != buckets || packed > 112*buckets {
		t.Errorf("%d buckets take %d records and %d bytes each, want one record and at most 112", buckets, slots, packed/buckets)
	}
}

// A shard keeps a stamp for each request until its memory runs short. Then it merges the stamps of the buckets that it packs.
func TestMemory_StampsAreMergedIfMemoryIsShort(t *testing.T) {
	t.Parallel()
	const buckets, requests = 700, 500
	f := newLedgerFixture(t, 64*buckets, 0)
	f.l.MaxPerShard, f.rule.Limit = 4*buckets, 1024
	sh, sizes := &f.l.Shards[0], []int{}
	for i := range buckets {
		id := f.id(i)
		id[15] = 0 // the shard
		for ms := range int64(requests) {
			sh.MaxMillis = 0 // each bucket begins at the same time
			now := rule.Instant{Millis: f.now.Millis + ms, Mono: f.now.Mono}
			f.l.Take(now, []rule.Charge{{Bucket: id, Rule: f.rule, Cost: 1}}, make([]rule.Verdict, 1), nil, &wire.Outbox{})
		}
		f.l.Pack(sh, sh.Get(&id), f.now.Mono)
		sizes = append(sizes, len(f.l.Records.AppendPacked(nil, sh.Peek(&id))))
		if got := sh.Peek(&id).Stamps.Sum(0, rule.Forever); got != requests {
			t.Fatalf("bucket %d has stamps for %d units, want %d", i, got, requests)
		}
	}
	if first, last := sizes[0], sizes[buckets-1]; first < requests || last > 64 {
		t.Errorf("the first bucket takes %d bytes and the last %d, want at least %d and at most 64", first, last, requests)
	}
}

func BenchmarkMemory(b *testing.B) {
	const buckets = 1_000_000
	for _, peers := range []int{0, 2} {
		b.Run(fmt.Sprintf("buckets=1e6/tokens/peers=%d", peers), func(b *testing.B) {
			for b.Loop() {
				before := heapBytes()
				f := newLedgerFixture(b, buckets, peers)
				f.inTokens(b)
				for range 2 {
					f.now.Mono += 1_234_567_891
					f.spend(b, buckets)
				}
				f.rest() // as a node would long before the last report, by which time some buckets have refilled
				f.hear(buckets)
				heap, mapped := f.footprint(b, before, buckets)
				b.ReportMetric(heap, "heap_B/bucket")
				b.ReportMetric(mapped, "mapped_B/bucket")
			}
		})
	}
	for _, windows := range []int{1, 2} {
		for _, peers := range []int{0, 2} {
			b.Run(fmt.Sprintf("buckets=1e6/windows=%d/peers=%d", windows, peers), func(b *testing.B) {
				for b.Loop() {
					before := heapBytes()
					f := newLedgerFixture(b, buckets, peers)
					for range windows {
						f.now.Millis += 60_000
						sim.Allow(f.l, f.now)
						f.spend(b, buckets)
						f.hear(buckets)
					}
					heap, mapped := f.footprint(b, before, buckets)
					b.ReportMetric(heap, "heap_B/bucket")
					b.ReportMetric(mapped, "mapped_B/bucket")
				}
			})
		}
	}
}

// A flood of addresses fills what one policy may have and no more; the limits of others are exact meanwhile; and when the
// windows have ended, the memory is given back a little at a time.
func TestMemory_Flood_Long(t *testing.T) { // not parallel: it measures the heap
	longtest.Skip(t)
	if sim.RaceEnabled {
		t.Skip("the race detector takes memory of its own")
	}
	const most = 100_000
	before := heapBytes()
	f := newLedgerFixture(t, most/5, 2)
	var out wire.Outbox
	var verdicts [1]rule.Verdict
	take := func(id rule.BucketID, rl rule.Rule) rule.Outcome {
		c := [1]rule.Charge{{Bucket: id, Rule: rl, Cost: 1}}
		o, _ := f.l.Take(f.now, c[:], verdicts[:], nil, &out)
		out = wire.Outbox{}
		return o
	}
	for i := range 4 * most {
		take(f.id(i), f.rule)
	}
	live, _ := f.live()
	if live > most/rule.ClassShare+rule.ShardCount || live < most/rule.ClassShare/2 {
		t.Errorf("%d buckets live in a flood, one policy may have %d", live, most/rule.ClassShare)
	}
	heap := int64(heapBytes() - before)
	t.Logf("%d buckets live, %d bytes of heap", live, heap)
	if heap > 100*most {
		t.Errorf("a flood takes %d bytes of heap, want at most 100 for each of %d buckets", heap, most)
	}
	key := rule.Rule{Limit: 9, Window: 60, Algorithm: rule.FixedWindow} // of which 3 are here
	for i := range 2000 {
		id := rule.NewBucketID(&[16]byte{1}, "api_key", key, fmt.Append(nil, i))
		for n := range 4 {
			want := rule.Admitted
			if n == 3 {
				want = rule.Undecided // the peers have the other units, and this node has never heard them
			}
			if o := take(id, key); o != want {
				t.Fatalf("key %d, request %d in the flood: %v %+v", i, n, o, verdicts[0])
			}
		}
	}
	f.now.Millis += 600_000
	f.now.Mono += int64(600e9)
	sim.Allow(f.l, f.now)
	for i := range f.l.Shards {
		sh := &f.l.Shards[i]
		for n := 0; sh.Live > 0 && n < 10_000; n++ {
			f.l.SweepShard(sh, 8)
		}
		f.l.SweepOverflows(sh)
	}
	left := int64(heapBytes() - before)
	used, _ := f.l.Records.Usage()
	if live, full := f.live(); live+full+used > 0 || left > heap/2 && left > 12<<20 {
		t.Errorf("long after the flood: %d buckets, %d records, %d bytes of heap of %d", live, used, left, heap)
	}
	runtime.KeepAlive(f)
}

// A bucket that is unpacked for each request and packed after it, again and again, takes no new memory, nor does what
// peers say of it.
func TestLedger_PackingAllocatesNothing(t *testing.T) {
	if sim.RaceEnabled {
		t.Skip("the race detector allocates")
	}
	l := sim.NewTestLedger("a", 1)
	l.Records = table.NewRecords(make([]uint64, mapped.HeaderWords+64*mapped.SlotWords), 64, "boot", 0)
	for i := range l.Shards {
		l.Shards[i].Records = l.Records
	}
	l.UnpackedPerShard = 0
	rl := rule.Rule{Limit: 1_000_000_000, Window: 60, Algorithm: rule.SlidingWindow}
	var charges [3]rule.Charge
	var verdicts [3]rule.Verdict
	var out wire.Outbox
	for i := range charges {
		charges[i] = rule.Charge{Bucket: rule.NewBucketID(&[16]byte{1}, "p", rl, []byte{byte(i)}), Rule: rl, Cost: 1}
	}
	now := rule.Instant{Millis: sim.TestStart}
	name := wire.BucketName{ID: charges[0].Bucket, Rule: rule.Rule{Window: 60, Algorithm: rule.SlidingWindow}, N: 28_333_334}
	c := sim.SampleCounters()
	tokens := rule.Rule{Limit: 1_000_000_000, Window: 60, Algorithm: rule.TokenBucket, Burst: 1_000_000_000}
	charges[2] = rule.Charge{Bucket: rule.NewBucketID(&[16]byte{1}, "p", tokens, []byte{2}), Rule: tokens, Cost: 1}
	report := wire.PeerTokens{TokenName: wire.TokenName{ID: charges[2].Bucket, Rule: tokens}, Content: 5 * rule.Unit, Counted: 3, Age: 1000}
	var packet []byte
	seq := uint64(0)
	if n := testing.AllocsPerRun(2000, func() {
		if o, _ := l.Take(now, charges[:], verdicts[:], nil, &out); o != rule.Admitted {
			t.Fatalf("%+v", verdicts)
		}
		seq++
		packet = append(wire.AppendHeader(packet[:0], wire.Header{Kind: wire.TypeUpdates, Sender: rule.NodeHash("b"), Inc: 1, Seq: seq, Clock: now.Millis}), 1)
		packet = wire.AppendCounters(wire.AppendBucket(packet, &name), &c)
		l.Receive(now, "b", packet, &out)
		packet = sim.AppendTokenUpdates(packet[:0], wire.Header{Kind: wire.TypeTokenUpdates, Sender: rule.NodeHash("b"), Inc: 1, Seq: seq, Clock: now.Millis}, now.Mono, &report)
		l.Receive(now, "b", packet, &out)
		now.Mono += int64(1e6)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	for i := range l.Shards {
		if sh := &l.Shards[i]; len(sh.Slab) != len(sh.Free) {
			t.Errorf("a bucket of shard %d is not packed", i)
		}
	}
}

// What a request costs whose bucket is packed: it is unpacked, and another packed.
func BenchmarkTake_Packed(b *testing.B) {
	const buckets = 200_000
	f := newLedgerFixture(b, buckets, 2)
	f.tenant = 7
	f.spend(b, buckets)
	f.hear(buckets)
	ids := make([]rule.BucketID, buckets)
	for i := range ids {
		ids[i] = f.id(i)
	}
	var out wire.Outbox
	var c [1]rule.Charge
	var v [1]rule.Verdict
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		c[0] = rule.Charge{Bucket: ids[i], Rule: rule.Rule{Limit: 0, Window: f.rule.Window, Algorithm: f.rule.Algorithm}, Cost: 1, Tenant: f.tenant}
		f.l.Take(f.now, c[:], v[:], nil, &out)
		if i++; i == buckets {
			i = 0
		}
	}
}
