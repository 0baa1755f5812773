package limiter

import (
	"math/rand/v2"
	"slices"
)

// tokenFile continues or makes n's token file, as loadTokens does.
func (s *sim) tokenFile(n *simNode, how int, boot uint64) *tokenFile {
	if !slices.ContainsFunc(s.buckets, func(b simBucket) bool { return b.rule.Algorithm == TokenBucket }) {
		return nil
	}
	start := tokenStart{instant: s.instant(n), uptime: (s.now - simStart) * 1e6, boot: boot, before: n.inc - 1, inc: n.inc, first: n.inc == 1}
	if s.opt.noUptime {
		start.uptime = 0
	}
	if n.led != nil && how != startGone {
		if f := openTokens(n.led.tokens.tokenFile.words, start); f != nil {
			return f
		}
	}
	f := newTokens(make([]uint64, tokenWords(0)), start)
	for i := 0; i < shardCount*tokenWays && s.opt.crowded; i++ {
		r, _ := f.claim(uint64(i)|1<<63, 0)
		r.fill.Store(maxRefill)
	}
	return f
}

// census lets n ask all nodes that it reaches. Leavers hand it their census first.
func (s *sim) census(n *simNode) {
	if !n.up || n.paused {
		return
	}
	c := n.led.tokens.beginCensus(s.instant(n))
	if c == nil {
		return
	}
	running := []string{n.id}
	for _, m := range s.nodes {
		if m == n || !m.up || m.paused || s.cut[[2]int{m.index, n.index}] {
			continue
		}
		d := decodeCensus(m.led.tokens.ownCensus(s.instant(m)).encode())
		c.merge(d)
		if running = append(running, m.id); m.leaving && !n.leaving {
			n.led.tokens.inheritCensus(s.instant(n), d)
		}
	}
	s.logf("%s takes a census: %t", n.id, n.led.tokens.endCensus(s.instant(n), c, running))
}

func slowSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 7)), p: schedule{seed: seed}}).slowScenes()
}

// slowScenes restarts, removes and adds nodes while a token bucket with records is full, half used or empty.
func (g *planner) slowScenes() *schedule {
	o, r := &g.p.opt, &g.rates
	o.nodes = 1 + g.rng.IntN(4)
	g.total = o.nodes
	o.delay, o.slots, o.full, o.skew = 1, 8, g.pick(0, fullPerShard), int64(g.pick(0, 900))
	o.crowded, o.noUptime = g.chance(100), g.chance(200)
	r.crash, r.reboot, r.skew, r.limits = 1, g.pick(0, 0, 30), o.skew, g.pick(0, 0, 1)
	limit := int64(g.pick(1, 5, 100, 10_000))
	rule := Rule{Limit: limit, Window: int64(g.pick(60, 60, 600)), Algorithm: TokenBucket, Burst: g.burst(limit)}
	o.buckets = []simBucket{{bucketID(&[16]byte{1}, "policy", rule, []byte{0}), rule}}
	wait := func(ms int) {
		g.add(step{op: opAdvance, a: int64(ms)})
		g.add(step{op: opLeader, node: g.rng.IntN(g.total)})
		g.add(step{op: opHorizon, a: 3000})
		g.add(step{op: opAdvance, a: 2})
	}
	for range 10 + g.rng.IntN(30) {
		x := g.rng.IntN(g.total)
		switch g.rng.IntN(12) {
		case 0, 1:
			g.crash(x)
		case 2:
			g.add(step{op: opRemove, node: x})
		case 3:
			g.add(step{op: opStart, node: x})
			g.add(step{op: opJoin, node: x})
		case 4:
			g.add(step{op: opJoin, node: g.total, a: g.offset()})
			g.total++
		case 5, 6:
			g.add(step{op: opHoard, node: x, a: int64(g.pick(10, 50, 90))})
			wait(2)
		case 7:
			g.add(step{op: opDrain})
		case 8:
			wait(9000)
			for node := range g.total {
				g.add(step{op: opCensus, node: node})
			}
		case 9:
			g.add(step{op: opNews, node: x})
			g.add(step{op: op(g.pick(int(opSweep), int(opRefund))), node: x})
		case 10:
			if other := 1 + g.rng.Int64N(2*limit); r.limits > 0 {
				g.add(step{op: opLimit, a: other, b: g.burst(other)})
			}
		default:
			if g.chance(300) {
				g.leave(x)
			}
		}
		wait(g.pick(1, 1, 500, 2000, 9000, 30_000))
	}
	g.add(step{op: opDrain})
	return &g.p
}
