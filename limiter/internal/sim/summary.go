package sim

import (
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
)

// tokenFile reopens or creates n's token file, as mapped.LoadTokens does with real files. It returns nil if the simulation has no
// token bucket.
func tokenFile(s *Sim, n *SimNode, how int, boot uint64) *mapped.TokenFile {
	if !slices.ContainsFunc(s.Buckets, func(b SimBucket) bool { return b.Rule.Algorithm == rule.TokenBucket }) {
		return nil
	}
	start := mapped.TokenStart{
		Instant: s.Instant(n), Uptime: (s.Now - simStart) * 1e6, Boot: boot, Before: n.Inc - 1, Inc: n.Inc, First: n.Inc == 1,
	}
	if s.opt.noUptime {
		start.Uptime = 0
	}
	if n.Led != nil && how != startGone {
		if f := mapped.OpenTokens(n.Led.Tokens.Evidence.TokenFile.Words, start); f != nil {
			f.Tenants = n.Led.Tokens.Evidence.TokenFile.Tenants
			return f
		}
	}
	f := mapped.NewTokens(make([]uint64, mapped.TokenWords(0)), start)
	f.Tenants.Words = make([]uint64, mapped.TenantWords(f.TenantCount()))
	for i := 0; i < rule.ShardCount*mapped.TokenWays && s.opt.crowded; i++ {
		r, _ := f.Claim(uint64(i)|1<<63, 0, 0)
		r.Fill.Store(rule.MaxRefill)
	}
	return f
}

// TakeSummary simulates Limiter.TakeSpendSummary: n collects a spend summary from each node that it reaches. The summary says when that
// node last spent from its token buckets. n also inherits the summary of each leaving node, as in Limiter.StoreSpendSummary.
func TakeSummary(s *Sim, n *SimNode) {
	if !n.Up || n.paused {
		return
	}
	summary := n.Led.Tokens.Evidence.BeginSummary(s.Instant(n))
	if summary == nil {
		return
	}
	running := []string{n.ID}
	for _, m := range s.Nodes {
		if m == n || !m.Up || m.paused || s.Cut[[2]int{m.Index, n.Index}] {
			continue
		}
		answer := tokenbucket.DecodeSummary(tokenbucket.EncodeSummary(m.Led.Tokens.Evidence.OwnSummary(s.Instant(m))))
		summary.Merge(answer)
		if running = append(running, m.ID); m.Leaving && !n.Leaving {
			n.Led.Tokens.Evidence.InheritSummary(s.Instant(n), answer)
		}
	}
	s.logf("%s takes a spend summary: %t", n.ID, n.Led.Tokens.Evidence.EndSummary(s.Instant(n), summary, running))
}

// switchRoster simulates Limiter.Switch: n collects the summary of each node that it reaches, once that node has switched too.
func (s *Sim) switchRoster(n *SimNode) {
	v := n.Led.View.Load()
	if !v.State.Strict || len(v.Rosters) < 2 || n.Led.Tokens.Evidence.TokenFile == nil {
		return
	}
	if n.switching == nil || n.switching.Roster != v.Newest() {
		n.switching, n.answered = n.Led.Tokens.SwitchSummary(s.Instant(n), v.Newest()), []string{n.ID}
	}
	if n.switching == nil || n.answered == nil {
		return
	}
	awaited := false
	for _, m := range s.Nodes {
		if !m.Up || m.paused || s.Cut[[2]int{m.Index, n.Index}] || slices.Contains(n.answered, m.ID) {
			continue
		}
		answer := m.Led.Tokens.SwitchSummary(s.Instant(m), v.Newest())
		if answer == nil {
			awaited = awaited || slices.Contains(s.Members, m.Index)
			continue
		}
		n.switching.Merge(tokenbucket.DecodeSwitch(tokenbucket.EncodeSwitch(answer)))
		n.answered = append(n.answered, m.ID)
	}
	if !awaited {
		s.logf("%s switches: %t", n.ID, n.Led.Tokens.EndSwitch(s.Instant(n), v.Newest(), n.switching, n.answered))
		n.answered = nil
	}
}

// SlowSchedule generates a schedule for a slowly refilling token bucket from a seed.
func SlowSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 7)), p: schedule{Seed: seed}}).slowScenes()
}

// slowScenes returns a schedule for a token bucket that refills so slowly that the nodes write its content to their token files.
// Nodes restart, join and are removed while the bucket is full, half used or empty.
func (g *planner) slowScenes() *schedule {
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 1 + g.rng.IntN(4)
	g.total = o.Nodes
	o.Delay, o.Slots, o.Full, o.Skew = 1, 8, g.pick(0, table.UnpackedPerShard), int64(g.pick(0, 900))
	o.crowded, o.noUptime = g.chance(100), g.chance(200)
	r.crash, r.reboot, r.skew, r.limits = 1, g.pick(0, 0, 30), o.Skew, g.pick(0, 0, 1)
	limit := int64(g.pick(1, 5, 100, 10_000))
	rl := rule.Rule{Limit: limit, Window: int64(g.pick(60, 60, 600)), Algorithm: rule.TokenBucket, Burst: g.burst(limit)}
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	wait := func(ms int) {
		g.add(Step{Op: opAdvance, a: int64(ms)})
		g.add(Step{Op: opLeader, Node: g.rng.IntN(g.total)})
		g.add(Step{Op: opHorizon, a: 3000})
		g.add(Step{Op: opAdvance, a: 2})
	}
	for range 10 + g.rng.IntN(30) {
		x := g.rng.IntN(g.total)
		switch g.rng.IntN(12) {
		case 0, 1:
			g.crash(x)
		case 2:
			g.add(Step{Op: OpRemove, Node: x})
		case 3:
			g.add(Step{Op: opStart, Node: x})
			g.add(Step{Op: OpJoin, Node: x})
		case 4:
			g.add(Step{Op: OpJoin, Node: g.total, a: g.offset()})
			g.total++
		case 5, 6:
			g.add(Step{Op: opHoard, Node: x, a: int64(g.pick(10, 50, 90))})
			wait(2)
		case 7:
			g.add(Step{Op: opDrain})
		case 8:
			wait(9000)
			for node := range g.total {
				g.add(Step{Op: opSummarize, Node: node})
			}
		case 9:
			g.add(Step{Op: opGossip, Node: x})
			g.add(Step{Op: op(g.pick(int(opSweep), int(opRefund))), Node: x})
		case 10:
			if other := 1 + g.rng.Int64N(2*limit); r.limits > 0 {
				g.add(Step{Op: opLimit, a: other, b: g.burst(other)})
			}
		default:
			if g.chance(300) {
				g.leave(x)
			}
		}
		wait(g.pick(1, 1, 500, 2000, 9000, 30_000))
	}
	g.add(Step{Op: opDrain})
	return &g.p
}
