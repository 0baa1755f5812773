// The tests of package table that need a ledger or the simulator. Beside its tests of unexported names, they would make Go
// compile every package between the table and the simulator a second time.

package simulated_test

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

// The index finds what was put into it and nothing else, through splits, removals and moves between the forms.
func TestStore_MatchesMap(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(5, 5))
	l := sim.NewTestLedger("a", 1)
	sh := &l.Shards[3]
	l.UnpackedPerShard = 40
	want := map[rule.BucketID]int64{}
	var ids []rule.BucketID
	for step := range 60_000 {
		switch k := rng.IntN(10); {
		case k < 5 && len(ids) < 6000 || len(ids) == 0:
			var id rule.BucketID
			binary.LittleEndian.PutUint64(id[:], rng.Uint64())
			binary.LittleEndian.PutUint64(id[8:], rng.Uint64())
			if sh.Get(&id) != nil {
				t.Fatalf("step %d: found a bucket never made", step)
			}
			b := sh.Add(&id, 60_000, rule.FixedWindow, 0)
			b.Limit = rng.Int64N(1000)
			want[id] = b.Limit
			ids = append(ids, id)
		case k < 8:
			id := ids[rng.IntN(len(ids))]
			b := sh.Get(&id)
			if b == nil || b.ID != id || b.Limit != want[id] {
				t.Fatalf("step %d: got %+v, want limit %d", step, b, want[id])
			}
			b.Limit = rng.Int64N(1 << rng.IntN(40))
			want[id] = b.Limit
			if rng.IntN(4) == 0 && !b.Dirty {
				sh.ListDirty(b, rng.IntN(2))
			}
		default:
			i := rng.IntN(len(ids))
			sh.Drop(sh.Get(&ids[i]))
			if sh.Get(&ids[i]) != nil {
				t.Fatalf("step %d: found a bucket that was dropped", step)
			}
			delete(want, ids[i])
			ids[i] = ids[len(ids)-1]
			ids = ids[:len(ids)-1]
		}
		l.Trim(sh, 0)
		if step%5000 == 0 { // all go at once, now and then
			if sh.Live != len(want) {
				t.Fatalf("step %d: %d live, want %d", step, sh.Live, len(want))
			}
			seen, listed := 0, 0
			sim.Each(sh, func(b *table.Bucket) {
				if seen++; want[b.ID] != b.Limit {
					t.Fatalf("step %d: got limit %d, want %d", step, b.Limit, want[b.ID])
				}
				listed += int(rule.Bit(b.Dirty))
			})
			if seen != len(want) || listed != len(sh.Dirty[0])+len(sh.Dirty[1]) {
				t.Fatalf("step %d: %d buckets, %d listed; want %d, %d", step, seen, listed, len(want), len(sh.Dirty[0])+len(sh.Dirty[1]))
			}
		}
		if step%20_000 == 19_999 {
			for i := range ids {
				sh.Drop(sh.Get(&ids[i]))
			}
			ids = nil
			clear(want)
			if sh.Live != 0 || sh.Index.Dir != nil || sh.Arena.Dirty != [table.DirtyKinds]int{} {
				t.Fatalf("step %d: %d live, marks %v after all were dropped", step, sh.Live, sh.Arena.Dirty)
			}
			for _, p := range sh.Arena.Pages {
				if p != nil && p.Used > 0 {
					t.Fatalf("step %d: blocks are in use after all were dropped", step)
				}
			}
		}
	}
}

// IDs made up to collide find no space, and do no other harm.
func TestStore_CollidingNames(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	sh := &l.Shards[0]
	first := rule.BucketID{1: 1}
	hash := table.IndexHash(&first)
	room := 0
	for i := range uint64(2000) {
		// IndexHash mixes one half into the other, which can be undone.
		var id rule.BucketID
		hi, lo := table.GetWords(&first)
		table.PutWords(&id, i, lo^rule.Mix64(hi)^rule.Mix64(i))
		if table.IndexHash(&id) != hash {
			t.Fatal("the name does not collide")
		}
		if sh.Add(&id, 60_000, rule.FixedWindow, 0) != nil {
			room++
		}
		l.Trim(sh, 0)
	}
	if room == 0 || room > table.IndexMaxUsed {
		t.Fatalf("%d of 2000 names with one hash found room", room)
	}
	if sh.Live != room {
		t.Fatalf("%d live, want %d", sh.Live, room)
	}
	other := rule.BucketID{1: 2, 9: 3}
	if table.IndexHash(&other)>>40 == hash>>40 {
		t.Fatal("not another hash")
	}
	if sh.Add(&other, 60_000, rule.FixedWindow, 0) == nil || sh.Get(&other) == nil {
		t.Fatal("another name finds no room")
	}
}

// Packing keeps all that is not computed again or over: with records and without, in as many forms as there are.
func TestPacked_RoundTrip(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 7))
	r := table.NewRecords(make([]uint64, mapped.HeaderWords+4096*mapped.SlotWords), 4096, "boot", 0)
	grain := func() int64 {
		v := rng.Int64N(1 << (1 + rng.IntN(55)))
		if rng.IntN(2) == 0 {
			v = rule.FloorToUnit(v)
		}
		return v
	}
	slotted := 0
	for step := range 20_000 {
		b := &table.Bucket{Alg: rule.Algorithm(1 + rng.IntN(2)), Span: rule.Span(60_000 * (1 + rng.Int64N(40_000))), Limit: rng.Int64N(1 << rng.IntN(40))}
		binary.LittleEndian.PutUint64(b.ID[:], rng.Uint64())
		binary.LittleEndian.PutUint64(b.ID[8:], rng.Uint64())
		n := rng.Int64N(30_000_000)
		for i := range rng.IntN(5) {
			w := table.Subwindow{N: n + int64(i) - rng.Int64N(2)*3, Used: grain(), Slot: table.NoSlot, Lost: rng.IntN(8) == 0}
			if b.Find(w.N) != nil || w.N < 0 {
				continue
			}
			if rng.IntN(3) == 0 {
				w.Given = grain()
			}
			if rng.IntN(3) == 0 {
				w.Received = grain()
			}
			for range rng.IntN(3) {
				w.Transfers = append(w.Transfers, wire.TransferCounter{Value: grain(), Inc: rng.Uint64() >> rng.IntN(64), Peer: uint16(rng.IntN(roster.MaxPeers)), Out: rng.IntN(2) == 0})
			}
			w.Inexact, w.Audited, w.Refused = rng.IntN(3) == 0, rng.IntN(3) == 0, uint8(rng.IntN(2)*rng.IntN(256))
			if rng.IntN(4) == 0 {
				w.AddTransfer(wire.TransferCounter{Kind: wire.TransferGrant, After: uint8(1 + rng.IntN(15))}, grain())
			}
			if recorded := rng.IntN(3) > 0; recorded && b.Alg == rule.SlidingWindow {
				r.WriteSubwindow(b, &w)
			} else if recorded {
				w.Slot = r.Claim(b, &w)
			}
			if rng.IntN(4) == 0 {
				w.Used /= 2 // a refund
			}
			*b.Open(w.N) = w
		}
		for range rng.IntN(20) / (1 + rng.IntN(10)) {
			k := table.PeerState{Inc: rng.Uint64() >> rng.IntN(64), Seq: rng.Uint64() >> rng.IntN(64), Peer: uint16(rng.IntN(roster.MaxPeers))}
			k.Counters = wire.Counters{N: n - rng.Int64N(3), Base: rule.FloorToUnit(grain() >> 5), Limit: rng.Int64N(1 << rng.IntN(40))}
			if rng.IntN(2) == 0 {
				k.Denied, k.AskSubwindow, k.Wait, k.Lost, k.Inexact = uint8(1+rng.IntN(8)), n, uint8(rng.IntN(32)), rng.IntN(2) == 0, rng.Uint32N(wire.AllInexact)
			}
			for range rng.IntN(5) {
				used := rule.FloorToUnit(grain() >> 5)
				k.Set(rng.Int64N(wire.SentSubwindows), used, used-rng.Int64N(2)*rule.FloorToUnit(grain()>>5))
			}
			if most := int64(2) << rng.IntN(9); rng.IntN(3) == 0 { // a little in many subwindows
				for age := range rng.Int64N(wire.SentSubwindows + 1) {
					used := rng.Int64N(most) * rule.Unit
					k.Set(age, used, used+rng.Int64N(2)*(rng.Int64N(9)-4)*rule.Unit)
				}
			}
			if rng.IntN(2) == 0 {
				k.Limit = b.Limit
			}
			b.Peers = append(b.Peers, k)
		}
		if rng.IntN(10) == 0 {
			window.EnsurePeer(b, 0) // of which nothing is known yet
		}
		if !b.Packable(0) {
			t.Fatalf("step %d: not packable", step)
		}
		p := r.AppendPacked(nil, b)
		slotted += int(p[0] & table.PackedSlot / table.PackedSlot)
		if got := r.PackedID(p); got != b.ID {
			t.Fatalf("step %d: name %x, want %x", step, got, b.ID)
		}
		got := &table.Bucket{}
		r.Unpack(append(p, 0xee), got) // blocks are longer than what is in them
		switch {
		case got.ID != b.ID:
			t.Fatalf("step %d: ID is %v, want %v", step, got.ID, b.ID)
		case got.Span != b.Span:
			t.Fatalf("step %d: Span is %v, want %v", step, got.Span, b.Span)
		case got.Alg != b.Alg:
			t.Fatalf("step %d: Alg is %v, want %v", step, got.Alg, b.Alg)
		case got.Limit != b.Limit:
			t.Fatalf("step %d: Limit is %v, want %v", step, got.Limit, b.Limit)
		case len(got.Subwindows) != len(b.Subwindows):
			t.Fatalf("step %d: number of subwindows is %v, want %v", step, len(got.Subwindows), len(b.Subwindows))
		case len(got.Peers) != len(b.Peers):
			t.Fatalf("step %d: number of peers is %v, want %v", step, len(got.Peers), len(b.Peers))
		case !slices.Equal(got.Slots, b.Slots):
			t.Fatalf("step %d: Slots is %v, want %v", step, got.Slots, b.Slots)
		}
		for i := range b.Subwindows {
			if got, want := got.Subwindows[i], b.Subwindows[i]; !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d: window %+v, want %+v", step, got, want)
			}
		}
		for i := range b.Peers {
			if got.Peers[i] != b.Peers[i] {
				t.Fatalf("step %d: known %+v, want %+v", step, got.Peers[i], b.Peers[i])
			}
		}
		for i := range b.Subwindows {
			if w := &b.Subwindows[i]; w.Slot != table.NoSlot {
				r.Erase(w.Slot, w.N)
			} else {
				r.WriteSubwindow(b, &table.Subwindow{N: w.N})
			}
		}
	}
	if slotted < 5000 {
		t.Fatalf("only %d with a record", slotted)
	}
}

// The same of token buckets: in any state that may be packed, all comes back but what an ask that is over left.
func TestPacked_RoundTripTokens(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(8, 8))
	grain := func() int64 {
		v := rng.Int64N(1 << (1 + rng.IntN(55)))
		if rng.IntN(2) == 0 {
			v = rule.FloorToUnit(v)
		}
		return v
	}
	wide := func() uint64 { return rng.Uint64() >> rng.IntN(64) }
	some := func(out int) bool { return rng.IntN(out) == 0 }
	got := &table.Bucket{}
	for step := range 20_000 {
		b := &table.Bucket{Alg: rule.TokenBucket, Span: rule.Span(1000 * (1 + rng.Int64N(rule.MaxWindow)))}
		binary.LittleEndian.PutUint64(b.ID[:], rng.Uint64())
		binary.LittleEndian.PutUint64(b.ID[8:], rng.Uint64())
		if !some(20) {
			tk := b.MakeTokens()
			tk.Content, tk.Missing, tk.Filled = grain(), grain(), grain()
			tk.Frac, tk.At = rng.Int64N(b.Span.Nanos()), 1+rng.Int64N(1<<61)
			tk.Limit, tk.Birth = rng.Int64N(1<<rng.IntN(40)), rng.Int64N(1<<rng.IntN(60))
			tk.Burst = tk.Limit
			if some(2) {
				tk.Burst = rng.Int64N(1 << rng.IntN(40))
			}
			if part := tk.Burst * rule.Unit / int64(1+rng.IntN(200)); some(2) && part > 0 {
				tk.Content = rng.Int64N(part)
				tk.Missing = part + rng.Int64N(3) - tk.Content
			}
			if some(8) {
				tk.Content, tk.Missing, tk.Spilled = 0, 0, rng.Int64N(tk.At)
			}
			if tk.Highest = tk.Burst; some(4) {
				tk.Highest += rng.Int64N(1000)
			}
			if tk.Spent = some(2); tk.Spent {
				if tk.SpentAt, tk.SpentLimit = tk.At, tk.Limit; some(2) {
					tk.SpentAt -= rng.Int64N(tk.At)
				}
				if some(4) {
					tk.SpentLimit++
				}
			}
			if some(4) {
				tk.Generation = wide()
			}
			if tk.CountFrom = tk.At / wire.TickNanos * wire.TickNanos; some(2) {
				tk.Counted = 1 + rng.Int64N(1<<rng.IntN(56))
				tk.CountFrom -= rng.Int64N(1<<rng.IntN(40)) * wire.TickNanos
			} else if some(4) {
				tk.CountFrom += (1 + rng.Int64N(1<<rng.IntN(40))) * wire.TickNanos
			}
			if some(4) {
				tk.EnsureLoans().FailedBorrows, tk.EnsureLoans().YieldTo = uint8(1+rng.IntN(tokenbucket.MaxFailedBorrows)), tk.At+rng.Int64N(1<<40)-1<<39
			}
			for range rng.IntN(3) {
				tr := tk.EnsureLoans()
				tr.Out = append(tr.Out, table.Lease{Amount: grain(), End: tk.At + rng.Int64N(rule.LeaseNanos), Inc: wide(), Seq: wide(), Peer: uint16(rng.IntN(roster.MaxPeers))})
			}
			for range rng.IntN(20) / (1 + rng.IntN(10)) {
				k := table.PeerTokens{Peer: uint16(rng.IntN(roster.MaxPeers)), Denied: uint8(rng.IntN(2) * rng.IntN(9))}
				if !some(4) {
					k.Merge(grain(), wide()|1, wide()|1, rng.Int64N(1<<62))
				}
				if some(2) {
					k.Counted = 1 + rng.Int64N(1<<rng.IntN(56))
					k.CountFrom = k.Heard - rng.Int64N(1<<rng.IntN(40))*wire.TickNanos
				}
				if some(2) {
					k.ServedInc, k.ServedSeq = k.Inc, wide()
				} else if some(2) {
					k.ServedInc, k.ServedSeq = wide(), wide()
				}
				tk.EnsureLoans().Peers = append(tk.Loans.Peers, k)
			}
		}
		if !b.Packable(0) {
			t.Fatalf("step %d: not packable", step)
		}
		var r *table.RecordFile
		p := r.AppendPacked(nil, b)
		if id := r.PackedID(p); id != b.ID {
			t.Fatalf("step %d: name %x, want %x", step, id, b.ID)
		}
		*got = table.Bucket{Spare: got.TokenMemory()} // with what the last one left there
		r.Unpack(append(p, 0xee), got)
		if got.ID != b.ID || got.Span != b.Span || got.Alg != b.Alg || (got.Tokens == nil) != (b.Tokens == nil) {
			t.Fatalf("step %d: got %+v, want %+v", step, got, b)
		}
		if b.Tokens == nil {
			continue
		}
		gotTrade, wantTrade := got.Tokens.EnsureLoans(), b.Tokens.EnsureLoans()
		switch {
		case !slices.Equal(gotTrade.Out, wantTrade.Out):
			t.Fatalf("step %d: Out is %v, want %v", step, gotTrade.Out, wantTrade.Out)
		case !slices.Equal(gotTrade.Peers, wantTrade.Peers):
			t.Fatalf("step %d: Peers is %v, want %v", step, gotTrade.Peers, wantTrade.Peers)
		case len(gotTrade.In) > 0:
			t.Fatalf("step %d: In is %v, want it empty", step, gotTrade.In)
		case gotTrade.InBorrowers:
			t.Fatalf("step %d: InBorrowers is true, want false", step)
		case gotTrade.FailedBorrows != wantTrade.FailedBorrows:
			t.Fatalf("step %d: FailedBorrows is %v, want %v", step, gotTrade.FailedBorrows, wantTrade.FailedBorrows)
		case gotTrade.YieldTo != wantTrade.YieldTo:
			t.Fatalf("step %d: YieldTo is %v, want %v", step, gotTrade.YieldTo, wantTrade.YieldTo)
		}
		g, w := *got.Tokens, *b.Tokens
		if g.Loans, w.Loans = nil, nil; g != w {
			t.Fatalf("step %d: got %+v, want %+v", step, g, w)
		}
	}
}

// What waits for an answer, or holds what others lent, stays unpacked.
func TestPacked_TokensInUse(t *testing.T) {
	t.Parallel()
	const now = int64(5e9)
	for what, use := range map[string]func(b *table.Bucket){
		"a loan from another": func(b *table.Bucket) { b.Tokens.Loans.In = append(b.Tokens.Loans.In, table.Lease{Amount: 1}) },
		"a loan to return":    func(b *table.Bucket) { b.Tokens.Loans.InBorrowers = true },
		"an ask under way": func(b *table.Bucket) {
			tokenbucket.EnsurePeer(b.Tokens.Loans, 1).AskSeq, tokenbucket.EnsurePeer(b.Tokens.Loans, 1).AskMono = 1, now-rule.LeaseNanos+1
		},
		"a pause":        func(b *table.Bucket) { tokenbucket.EnsurePeer(b.Tokens.Loans, 1).BackoffUntil = now + 1 },
		"a pause of all": func(b *table.Bucket) { b.Ask.BackoffUntil = now + 1 },
		"a request that waits": func(b *table.Bucket) {
			b.AddWaiter(&table.Waiter{}, 1)
		},
	} {
		b := &table.Bucket{Alg: rule.TokenBucket, Span: 60_000}
		tokenbucket.EnsurePeer(b.MakeTokens().EnsureLoans(), 1)
		if !b.Packable(now) {
			t.Fatal("a bucket left alone is not packable")
		}
		if use(b); b.Packable(now) {
			t.Errorf("%s: packable", what)
		}
	}
}

// Buckets that outgrow their blocks leave pages with a few blocks behind. One sweep gives these back, and loses no bucket and no
// dirty bit.
func TestSweep_MovesPackedBucketsTogether(t *testing.T) {
	t.Parallel()
	const buckets = 20_000
	f := newLedgerFixture(t, buckets*rule.ShardCount, 0)
	sh := &f.l.Shards[0]
	name := func(i int) *rule.BucketID {
		id := f.id(i)
		return &id
	}
	for i := range buckets {
		b := sh.Add(name(i), 60_000, rule.FixedWindow, 0)
		b.Limit, window.EnsurePeer(b, 1).N = int64(i), b.Grid().At(f.now.Millis)
		if i%20 == 0 {
			sh.ListDirty(b, table.DirtyNormal)
		}
		f.l.Pack(sh, b, 0)
	}
	for i := range buckets {
		if i%10 != 0 {
			sh.Drop(sh.Get(name(i)))
		}
	}
	f.l.Advance(sh, f.now.Millis)
	pages := func() int { return len(sh.Arena.Pages) - 1 - len(sh.Arena.Holes) }
	before := pages()
	f.l.SweepShard(sh, sh.Live)
	if pages() > before/8 {
		t.Errorf("a tenth of the buckets takes %d of %d pages", pages(), before)
	}
	for i := 0; i < buckets; i += 10 {
		if b := sh.Get(name(i)); b == nil || b.Limit != int64(i) || b.Dirty != (i%20 == 0) {
			t.Fatalf("bucket %d after the sweep: %+v", i, b)
		}
	}
}
