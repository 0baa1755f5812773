package standin_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/standin"
	"sluice/limiter/internal/wire"
)

// busy returns three nodes with a short and a long bucket of each algorithm, from which the first node has spent and borrowed.
func busy() *sim.Sim {
	opt := sim.SimOptions{Nodes: 3, Slots: 64, Delay: 1}
	for _, window := range []int64{60, 3600} {
		for alg := rule.FixedWindow; alg <= rule.TokenBucket; alg++ {
			rl := rule.Rule{Limit: 30, Window: window, Algorithm: alg, Burst: 30 * int64(rule.Bit(alg == rule.TokenBucket))}
			opt.Buckets = append(opt.Buckets, sim.SimBucket{ID: rule.NewBucketID(&[16]byte{}, "p", rl, nil), Rule: rl})
		}
	}
	s := sim.New(1, opt)
	for i := range 12 * len(s.Buckets) {
		s.Attempt(s.Nodes[0], s.One(i%len(s.Buckets)))
		sim.Tick(s, 3)
	}
	return s
}

func export(tb testing.TB, s *sim.Sim) []byte {
	tb.Helper()
	data, err := standin.Export(s.Nodes[0].Led, s.Instant(s.Nodes[0]), rule.StandIn{UntilMillis: s.Now + 60_000, Long: true})
	if err != nil {
		tb.Fatal(err)
	}
	return data
}

func TestShare_HoldsAllButLongTokenBuckets(t *testing.T) {
	s := busy()
	now := s.Instant(s.Nodes[1])
	share, err := standin.Open(export(t, s), s.Nodes[1].Led, nil, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range s.Buckets {
		want := rule.Undecided
		if b.Rule.Window == 60 || b.Rule.Algorithm != rule.TokenBucket {
			want = rule.Admitted
		}
		if got := share.Peek(now, rule.Charge{Bucket: b.ID, Rule: b.Rule, Cost: 1}); got.Outcome != want {
			t.Errorf("%+v: %+v, want outcome %d", b.Rule, got, want)
		}
		if got := s.Nodes[0].Led.Peek(now, rule.Charge{Bucket: b.ID, Rule: b.Rule, Cost: 1}); got.Outcome != rule.Undecided {
			t.Errorf("%+v: the stopped node decides: %+v", b.Rule, got)
		}
	}
}

func TestShare_EndsWhenRevoked(t *testing.T) {
	s := busy()
	data, host, state := export(t, s), s.Nodes[1], s.Log[len(s.Log)-1]
	state.StandIns = []rule.StandIn{{Node: "n0", Incarnation: 1}}
	share, err := standin.Open(data, host.Led, nil, s.Instant(host))
	if err != nil || share.Follow(state) {
		t.Errorf("the share goes on after its revocation, or Open has failed: %v", err)
	}
}

func TestShare_ObeysNoOrderToRefillTwice(t *testing.T) {
	const tokens = 2
	s := busy()
	state := s.Log[len(s.Log)-1]
	state.Refill = 1
	s.Log = append(s.Log, state)
	s.Advance(1)
	s.SendUpdates(s.Nodes[0])
	s.Advance(1)
	// The node has obeyed the order, and its ten tokens stay spent.
	spend := []rule.Charge{{Bucket: s.Buckets[tokens].ID, Rule: s.Buckets[tokens].Rule, Cost: 10}}
	verdicts := make([]rule.Verdict, 1)
	if outcome, _ := s.Nodes[0].Led.Take(s.Instant(s.Nodes[0]), spend, verdicts, nil, &wire.Outbox{}); outcome == rule.Admitted {
		t.Fatalf("the order has refilled what the node knows to be spent: %+v", verdicts[0])
	}
	data, err := standin.Export(s.Nodes[0].Led, s.Instant(s.Nodes[0]), rule.StandIn{UntilMillis: s.Now + 60_000})
	if err != nil {
		t.Fatal(err)
	}
	share, err := standin.Open(data, s.Nodes[1].Led, nil, s.Instant(s.Nodes[1]))
	if err != nil {
		t.Fatal(err)
	}
	s.Advance(1)
	if outcome, _ := share.Take(s.Instant(s.Nodes[1]), spend, verdicts, nil, &wire.Outbox{}); outcome == rule.Admitted {
		t.Errorf("the stand-in admits the same tokens again: %+v", verdicts[0])
	}
}

func FuzzOpen(f *testing.F) {
	s := busy()
	data := export(f, s)
	f.Add(data)
	f.Add(data[:len(data)-1])
	f.Fuzz(func(t *testing.T, data []byte) {
		now := s.Instant(s.Nodes[1])
		share, err := standin.Open(data, s.Nodes[1].Led, nil, now)
		if err != nil {
			return
		}
		if _, err := standin.Export(share.Ledger, now, *share.StandIn); err != nil {
			t.Errorf("shares that were opened cannot be exported: %v", err)
		}
	})
}
