package sim

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// floodSchedule generates a schedule in which one tenant has more buckets than it has room for, and enough token buckets to fill a
// row of the token file. Two small tenants and some buckets without a tenant share the policy and the shard with it.
func floodSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 12)), p: schedule{Seed: seed}}
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 1 + g.rng.IntN(3)
	g.total = o.Nodes
	o.loss, o.repeat, o.Delay = g.pick(0, 0, 10), g.pick(0, 30), int64(g.pick(1, 5))
	o.Slots, o.Full, o.perShard = g.pick(16, 256), g.pick(0, table.UnpackedPerShard), g.pick(0, 1)
	r.horizons, r.crash, r.reboot, r.replays, r.refunds = 60, g.pick(20, 60), g.pick(0, 0, 20), g.pick(0, 50), g.pick(0, 30)
	r.rosters, r.leaves, r.resets = g.pick(0, 10), g.pick(0, 0, 20), g.pick(0, 0, 20)
	flood, tokens := g.pick(mapped.TokenWays, 24), g.chance(500)
	o.tenants = map[int]rule.Tenant{}
	for i := range flood + 9 {
		rl := rule.Rule{Limit: int64(g.pick(2, 10, 100_000)), Window: int64(g.pick(60, 600)), Algorithm: rule.Algorithm(1 + g.rng.IntN(3))}
		if tokens || rl.Algorithm == rule.TokenBucket {
			rl.Algorithm, rl.Burst = rule.TokenBucket, rl.Limit
		}
		b := SimBucket{ID: rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{byte(i)}), Rule: rl}
		b.ID[14], b.ID[15] = 0, 7
		o.Buckets = append(o.Buckets, b)
		if o.tenants[i] = 1; i >= flood {
			o.tenants[i] = [...]rule.Tenant{0, 2, 3}[i%3]
		}
	}
	room := g.pick(24, 40, 400)
	o.started = func(l *ledger.Ledger) { l.Room.Max = room }
	for b := range flood {
		g.add(Step{Op: opHoard, Node: g.rng.IntN(2), other: b, a: 30})
		g.add(Step{Op: opDrain, other: b})
	}
	for b := range 9 {
		g.add(Step{Op: opTake, Node: toAny, other: flood + b, a: 1})
	}
	if g.chance(500) {
		g.crash(0)
		g.add(Step{Op: opAdvance, a: 1500})
		g.add(Step{Op: opHorizon, a: 4000})
		g.add(Step{Op: opAdvance, a: 2})
		for b := range flood {
			g.add(Step{Op: opDrain, other: b})
		}
	}
	for range 60 {
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(int64(g.pick(5, 5, 5, 5, 2000, 20_000)))})
		g.faults()
		g.load(g.rng.IntN(7), g.rng.IntN(g.total))
		g.add(Step{Op: opDrain, other: g.anyBucket()})
	}
	return &g.p
}

func TestLedger_NeverOverInFloods(t *testing.T) {
	t.Parallel()
	if *simSeed != 0 {
		t.Skip("-seed names a random schedule")
	}
	count := max(*SimSchedules/25, 1)
	p, failure, total := RunSchedules(count, floodSchedule, nil)
	if p != nil {
		p, failure = Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
	if admitted := total.admitted.Load(); admitted < 30*int64(count) {
		t.Errorf("only %d admissions in %d schedules", admitted, count)
	}
}

// After a restart, an overflow bucket refills under a high limit. A bucket with a low limit must not get those tokens.
func TestLedger_OverflowRefillsAtTheLowestRate(t *testing.T) {
	t.Parallel()
	if p, failure, _ := RunSchedules(1, func(uint64) *schedule { return floodSchedule(102) }, nil); p != nil {
		t.Fatal(p.Report(failure))
	}
}
