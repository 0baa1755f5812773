package ledger_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// The byte cap holds, and buckets near their limit come first.
func TestNews_BudgetAndOrder(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	now := rule.Instant{Millis: sim.TestStart}
	rl := rule.Rule{Limit: 300, Window: 60, Algorithm: rule.FixedWindow}
	hot := map[rule.BucketID]bool{}
	for i := range 500 {
		c := []rule.Charge{{Bucket: rule.NewBucketID(&[16]byte{1}, "p", rl, fmt.Append(nil, i)), Rule: rl, Cost: 1}}
		if i%50 == 0 {
			c[0].Cost = 90
			hot[c[0].Bucket] = true
		}
		var v [1]rule.Verdict
		var out wire.Outbox
		if o, _ := l.Take(now, c, v[:], nil, &out); o != rule.Admitted {
			t.Fatalf("%v %+v", o, v)
		}
	}
	var names []rule.BucketID
	send := func(budget int) (bytes int) {
		l.Updates(now, budget, wire.TypeUpdates, func(p []byte) {
			if len(p) > rule.MaxPacket {
				t.Fatalf("packet of %d bytes", len(p))
			}
			bytes += len(p)
			r := wire.Reader{B: p}
			r.Header()
			for range int(r.Byte()) {
				names = append(names, r.Bucket().ID)
				r.Counters(&wire.Counters{}, 0)
			}
			if !r.Done() {
				t.Fatal("packet does not decode")
			}
		})
		return bytes
	}
	if n := send(2 * rule.MaxPacket); n > 3*rule.MaxPacket {
		t.Fatalf("%d bytes with a budget of %d", n, 2*rule.MaxPacket)
	}
	for i := range hot {
		found := false
		for _, id := range names[:len(hot)] {
			found = found || id == i
		}
		if !found {
			t.Fatal("a bucket near its limit did not come first")
		}
	}
	for send(2*rule.MaxPacket) > 0 {
	}
	if len(names) != 500 {
		t.Fatalf("%d buckets were sent, want each of 500 once", len(names))
	}
}

// A request that names a bucket twice and asks it for more than the cluster has is refused at once: it waited for nothing
// that anybody was asked for.
func TestLedger_BucketNamedTwice(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 9, Window: 60, Algorithm: rule.FixedWindow} // 3 of them here
	id := rule.NewBucketID(&[16]byte{1}, "p", rl, []byte("s"))
	for _, c := range []struct {
		costs   [2]int64
		outcome rule.Outcome
		asks    int
	}{{[2]int64{8, 2}, rule.Refused, 0}, {[2]int64{2, 3}, rule.Refused, 1}, {[2]int64{2, 1}, rule.Admitted, 0}} {
		l := sim.NewTestLedger("a", 1)
		charges := []rule.Charge{{Bucket: id, Rule: rl, Cost: c.costs[0]}, {Bucket: id, Rule: rl, Cost: c.costs[1]}}
		var verdicts [2]rule.Verdict
		var out wire.Outbox
		got, pending := l.Take(rule.Instant{Millis: sim.TestStart}, charges, verdicts[:], &table.Waiter{}, &out)
		if got != c.outcome || pending != (c.asks > 0) || len(out.To) != c.asks {
			t.Errorf("costs %v: outcome %d, pending %v, %d asks; want %d and %d asks", c.costs, got, pending, len(out.To), c.outcome, c.asks)
		}
	}
}

// No packet panics, and none makes this node hold more than the limit: whatever comes in, what it admits in one
// window stays within its base share and what transfers brought, which only donors can make.
func FuzzReceive(f *testing.F) {
	for _, p := range sim.SamplePackets() {
		f.Add(p)
	}
	name := wire.TokenName{Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 20}}
	for inc := range uint64(2) {
		f.Add(wire.AppendRefill(nil, wire.Header{Kind: wire.TypeRefill, Sender: rule.NodeHash("a"), Inc: 1, Seq: 1}, &wire.RefillMessage{
			Receiver: rule.NodeHash("b"), ReceiverInc: inc, Entries: []wire.RefillEntry{{TokenName: name, Birth: 1, Until: 9, Amount: 9, Age: 1e9}},
		}))
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		l := sim.NewTestLedger("b", 1)
		now := rule.Instant{Millis: 28_333_334 * 60_000}
		for range 2 {
			var out wire.Outbox
			l.Receive(now, "a", packet, &out)
			for _, p := range out.To {
				if p.End-p.Start > rule.MaxPacket {
					t.Fatalf("packet of %d bytes", p.End-p.Start)
				}
			}
		}
		for i := range l.Shards {
			sim.Each(&l.Shards[i], func(b *table.Bucket) {
				if tk := b.Tokens; tk != nil && (tk.Content < 0 || tk.Missing < 0 || tk.Content+tk.Missing > (tk.Burst+2)/3*rule.Unit+tokenbucket.Borrowed(tk)) {
					t.Fatalf("more tokens than this node's part: %+v", tk)
				}
				for _, w := range b.Subwindows {
					if w.Used < 0 || w.Given < 0 || w.Received < 0 {
						t.Fatalf("negative counters: %+v", w)
					}
				}
			})
		}
	})
}
