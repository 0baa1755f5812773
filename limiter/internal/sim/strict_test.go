package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// edgeSchedule drains a sliding window again and again, about one window after an earlier drain, while faults occur. All nodes have
// the same clock, so I8 checks whole windows.
func edgeSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 21)), p: schedule{Seed: seed}}
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 1 + g.rng.IntN(4)
	g.total = o.Nodes
	o.Delay, o.Slots, o.loss, o.repeat = int64(g.pick(1, 1, 5, 50)), g.pick(4, 64, 64), g.pick(0, 0, 20), g.pick(0, 20)
	o.Full, o.Whole = g.pick(0, 256), g.pick(0, 1) == 1
	r.crash, r.reboot, r.rosters, r.leaves = g.pick(0, 0, 40), g.pick(0, 30), g.pick(0, 0, 40), g.pick(0, 0, 20)
	r.replays, r.refunds, r.cuts = g.pick(0, 200), g.pick(0, 300), g.pick(0, 0, 30)
	r.pauses, r.resets = g.pick(0, 0, 10), g.pick(0, 0, 0, 20)
	rl := rule.Rule{Limit: int64(g.pick(1, 2, 6, 12, 40, 3000)), Window: int64(g.pick(2, 10, 60, 60, 3600)), Algorithm: rule.SlidingWindow}
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	subwindow := rl.Window * 1000 / rule.SlidingSubwindows
	for range 6 {
		for range 10 {
			g.faults()
			g.add(Step{Op: opAdvance, a: g.rng.Int64N(subwindow / 4)})
			g.add(Step{Op: opHorizon, a: 4000})
			for range g.pick(1, 2, 4) {
				g.add(Step{Op: opAdvance, a: 2})
				g.add(Step{Op: opHoard, Node: g.rng.IntN(g.total), a: int64(g.pick(1, 10, 10, 30, 60))})
			}
			g.add(Step{Op: opTake, Node: g.rng.IntN(g.total), a: 1, b: int64(g.pick(0, 0, 0, int(subwindow/3)))})
			for range 3 {
				g.add(Step{Op: opAdvance, a: 2})
			}
			if g.rng.IntN(3) == 0 {
				g.add(Step{Op: opDrain})
			}
		}
		g.add(Step{Op: opAdvance, a: 14*subwindow + g.rng.Int64N(subwindow)})
	}
	return &g.p
}

// oneClock takes the skew and the jumps out of a plan, so that I8 checks whole windows.
func oneClock(plan func(uint64) *schedule) func(uint64) *schedule {
	return func(seed uint64) *schedule {
		p := plan(seed)
		p.Opt.Skew = 0
		for i := range p.Steps {
			if st := &p.Steps[i]; st.Op == opClock || st.Op == OpJoin || st.Op == OpReplace {
				st.a = 0
			}
		}
		return p
	}
}

// upgrading makes a plan begin at level 15, and raises the level at a random step.
func upgrading(plan func(uint64) *schedule) func(uint64) *schedule {
	return func(seed uint64) *schedule {
		p := plan(seed)
		p.Opt.Level15 = true
		p.Steps = slices.Insert(p.Steps, rand.New(rand.NewPCG(seed, 22)).IntN(len(p.Steps)), Step{Op: opRaise})
		return p
	}
}

// restarting makes some of a plan's crashes clean restarts, which keep the stamps.
func restarting(plan func(uint64) *schedule) func(uint64) *schedule {
	return func(seed uint64) *schedule {
		p, rng := plan(seed), rand.New(rand.NewPCG(seed, 23))
		for range len(p.Steps) / 30 {
			p.Steps = slices.Insert(p.Steps, rng.IntN(len(p.Steps)), Step{Op: opRestart, Node: rng.IntN(p.Opt.Nodes)})
		}
		return p
	}
}

func TestStrict_NoSpanIsOver(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]func(uint64) *schedule{
		"edge": edgeSchedule, "upgrades": upgrading(edgeSchedule), "restarts": restarting(edgeSchedule),
		"random": upgrading(oneClock(RandomSchedule)), "heirs": oneClock(HeirSchedule), "resets": oneClock(resetSchedule),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if p, failure, _ := RunSchedules(*SimSchedules/5, plan, nil); p != nil {
				p, failure = Shrink(p, failure, 3000)
				t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
			}
		})
	}
}

// Below level 16, the limits hold in 16 subwindows, and no node learns of anything that the previous release cannot read.
func TestStrict_WaitsForTheLevel(t *testing.T) {
	t.Parallel()
	for _, level15 := range []bool{true, false} {
		var news int
		for seed := range uint64(10) {
			p := edgeSchedule(seed)
			p.Opt.Level15 = level15
			p.Opt.afterStep = func(s *Sim, _ Step) {
				for _, packet := range s.net {
					news += Btoi(needsLevel16(packet.data))
				}
			}
			if failure := p.Run(false).Failure; failure != "" {
				t.Errorf("schedule %d: %s", seed, failure)
			}
		}
		if (news == 0) != level15 {
			t.Errorf("level 15 is %t, and %d packets need level 16", level15, news)
		}
	}
}

// needsLevel16 reports whether a packet has hints, a release, or a transfer that reaches across 17 subwindows.
func needsLevel16(packet []byte) (needs bool) {
	r := wire.Reader{B: packet}
	switch r.Header().Kind {
	case wire.TypeAsk:
		m := r.Ask()
		return m.Released != 0 || m.Counters.Oldest != 0
	case wire.TypeAnswer:
		return r.Answer().Counters.Oldest != 0
	case wire.TypeTransfers:
		m := r.Transfers()
		return slices.ContainsFunc(m.Transfers, func(x wire.Transfer) bool {
			return x.Kind == wire.TransferRelease || max(x.N-m.N, int64(x.After)) >= rule.SlidingSubwindows
		})
	case wire.TypeUpdates:
		var c wire.Counters
		for range r.Byte() {
			r.Entry(&c)
			needs = needs || c.Oldest != 0
		}
	}
	return needs
}

// logClient sends requests under a limit per minute, and compares the verdicts with an exact log of the admitted requests' arrivals.
type logClient struct {
	*exactClient
	limit    int64
	route    string
	begin    int64
	arrivals []int64
	count    int64 // of the requests
	wrong    int64 // the refusals that the exact log would have admitted
}

const logWindow = 60_000

func newLogClient(seed uint64, limit int64, route string, off rule.StrictSafeguards) *logClient {
	rl := rule.Rule{Limit: limit, Window: logWindow / 1000, Algorithm: rule.SlidingWindow}
	c := &logClient{exactClient: exactCluster(seed, 3-2*Btoi(route == "single"), 0, rl), limit: limit, route: route}
	for _, n := range c.Nodes {
		n.Led.DisabledStrict = off
	}
	c.pause(c.rng.Int64N(logWindow))
	c.begin = c.Now
	return c
}

// room returns what the exact log has left at the time ms.
func (c *logClient) room(ms int64) int64 {
	expired, _ := slices.BinarySearch(c.arrivals, ms-logWindow+1)
	return c.limit - int64(len(c.arrivals)-expired)
}

// until waits until so many milliseconds after the client's start.
func (c *logClient) until(ms int64) {
	c.pause(max(c.begin+ms-c.Now, 0))
	c.Heartbeats()
}

// send sends so many requests at once, and returns the last.
func (c *logClient) send(atOnce int64) *simRequest {
	var to []*SimNode
	for range atOnce {
		node := map[string]int64{"round": c.count, "random": c.rng.Int64N(99), "hop": c.count / c.limit}[c.route]
		to = append(to, c.Nodes[node%int64(len(c.Nodes))])
		c.count++
	}
	due := min(c.room(c.Now), atOnce)
	requests := c.sendTo(to...)
	for _, r := range requests {
		if admitted(r) {
			c.arrivals = append(c.arrivals, r.since)
			due--
		}
	}
	c.wrong += max(due, 0)
	return requests[len(requests)-1]
}

// logHabits are clients that use their whole limit for three windows, with a margin of at least 60 ms in each.
var logHabits = map[string]func(c *logClient){
	"paced": func(c *logClient) {
		for i := range 3 * c.limit {
			c.until(i * (logWindow + 60) / c.limit)
			c.send(1)
		}
	},
	"in a row": func(c *logClient) {
		for i := range 3 * c.limit {
			c.until(i/c.limit*(logWindow+100) + i%c.limit*2)
			c.send(1)
		}
	},
	"at once": func(c *logClient) {
		for i := range int64(3) {
			c.until(i * (logWindow + 100))
			c.send(c.limit)
		}
	},
}

var logRoutes = []string{"single", "stay", "round", "random", "hop"}

// wrongRefusals runs the clients of all habits and routes under a limit. It describes the first who is wrongly refused, or returns "".
func wrongRefusals(seed uint64, limit int64, off rule.StrictSafeguards) string {
	for _, habit := range []string{"paced", "in a row", "at once"} {
		for _, route := range logRoutes {
			c := newLogClient(seed, limit, route, off)
			logHabits[habit](c)
			if c.wrong > 0 {
				c.fail("I6: %d of %d requests were refused", c.wrong, c.count)
			}
			if c.Failure != "" {
				return fmt.Sprintf("%s; limit %d, %s, %s, seed %d", c.Failure, limit, habit, route, seed)
			}
		}
	}
	return ""
}

func TestStrict_RefusesNoClientWithinItsLimit(t *testing.T) {
	t.Parallel()
	seeds := map[int64]uint64{1: 2, 5: 2, 100: 1}
	if !Short() {
		seeds = map[int64]uint64{1: 20, 5: 20, 100: 5, 1024: 1}
	}
	for limit, count := range seeds {
		for seed := range count {
			if failure := wrongRefusals(*SimFirst+seed, limit, 0); failure != "" {
				t.Error(failure)
			}
		}
	}
}

// A client that sends as fast as it can, and only obeys Retry-After, gets its limit in each window. It never waits a second too long.
func TestStrict_RetryAfterIsExact(t *testing.T) {
	t.Parallel()
	for _, limit := range []int64{1, 5, 100} {
		for seed, route := range logRoutes {
			c := newLogClient(*SimFirst+uint64(seed), limit, route, 0)
			for c.Now < c.begin+3*logWindow && c.Failure == "" {
				c.pause(quickMillis)
				r := c.send(1)
				if admitted(r) {
					continue
				}
				wait := r.Verdicts[0].RetryAfter * 1000
				if wait > 1000 && c.room(r.since+wait-1000-wrongMillis) > 0 {
					c.fail("retry: %d ms is a second too long", wait)
				}
				c.pause(wait)
				if !admitted(c.send(1)) {
					c.fail("retry: refused after %d ms", wait)
				}
			}
			if c.Failure != "" || c.wrong > 0 {
				t.Errorf("limit %d, %s: %d wrong refusals; %s", limit, route, c.wrong, c.Failure)
			}
		}
	}
}

// All nodes together name the millisecond at which the next request passes.
func TestStrict_ExplainNamesTheNextExpiry(t *testing.T) {
	t.Parallel()
	for seed, route := range logRoutes {
		c := newLogClient(uint64(seed), 6, route, 0)
		for i := range c.limit {
			c.until(i * 700)
			c.send(1)
		}
		expiry := c.arrivals[0] + logWindow
		for _, now := range []int64{expiry - 30_000, expiry - 50, expiry + 50} {
			c.until(now - c.begin)
			var parts []rule.Explanation
			for _, n := range c.Nodes {
				e, _ := n.Led.Explain(c.Instant(n), c.Buckets[0].ID, c.Buckets[0].Rule)
				parts = append(parts, e)
			}
			total, want := ledger.Sum(parts, 1), max(expiry, now)
			if total.NextMillis < want-1 || total.NextMillis > want+wrongMillis || total.Remaining != c.room(now) {
				t.Errorf("%s, %d ms before the expiry: %+v, want the time %d", route, expiry-now, total, want)
			}
		}
	}
}

// A client at its limit is not refused after each node has restarted cleanly.
func TestStrict_StampsSurviveARestart(t *testing.T) {
	t.Parallel()
	for seed, route := range logRoutes {
		c := newLogClient(uint64(seed), 12, route, 0)
		for i := range 2 * c.limit {
			c.until(i * (logWindow + 100) / c.limit)
			c.send(1)
			if i == c.limit-1 {
				for _, n := range c.Nodes {
					c.Restart(n)
				}
				c.Heartbeats() // They tell the peers of the restart.
				c.Gossip()
			}
		}
		if c.Failure != "" || c.wrong > 0 {
			t.Errorf("%s: %d wrong refusals; %s", route, c.wrong, c.Failure)
		}
	}
}

// A packed bucket stays small. The sizes are the means of three nodes, after requests that go round under a limit of 100.
func TestStrict_PackedSize(t *testing.T) {
	t.Parallel()
	const seeds = 10
	for requests, most := range map[int64]int{1: 30, 10: 65, 100: 140} {
		var sum int
		for seed := range uint64(seeds) {
			c := newLogClient(seed, 100, "round", 0)
			for range requests {
				c.send(1)
				c.pause(min(50_000/requests, 5000))
			}
			id := &c.Buckets[0].ID
			for _, n := range c.Nodes {
				sum += len(n.Led.Records.AppendPacked(nil, n.Led.Shards[rule.ShardOf(id)].Get(id)))
			}
		}
		mean := sum / (3 * seeds)
		t.Logf("%d bytes after %d requests", mean, requests)
		if mean > most {
			t.Errorf("%d bytes after %d requests, want at most %d", mean, requests, most)
		}
	}
}

// withoutStrict names the fault that each safeguard of strict windows prevents.
var withoutStrict = map[rule.StrictSafeguards]string{
	rule.RefundUnstamps:       "a refund keeps its stamp",
	rule.SpenderStamps:        "the donor stamps its loan",
	rule.StampDecisions:       "stamps at arrival",
	rule.RelievePresentOnly:   "relief for a later window",
	rule.RosterOfTail:         "rosters of 16 subwindows",
	rule.InheritTail:          "heirs of 16 subwindows",
	rule.LostTail:             "losses of 16 subwindows",
	rule.NoRefundAfterRelease: "a refund after a release",
	rule.ReleaseOnce:          "released again after a restart",
	rule.SendReleases:         "no releases",
	rule.SendHints:            "no hints",
	rule.AskAgainSoon:         "a long pause after a denial",
	rule.FineStamps:           "256 stamps",
}

func TestStrict_SafeguardsMatter_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("tests the simulator, not the ledger; slow with the race detector")
	}
	for off := rule.StrictSafeguards(1); off < rule.StrictSafeguardsEnd; off <<= 1 {
		t.Run(withoutStrict[off], func(t *testing.T) {
			t.Parallel()
			if withoutStrict[off] == "" {
				t.Fatalf("safeguard %#x has no name", off)
			}
			if off >= rule.SendReleases {
				limit := int64(100)
				if off == rule.FineStamps {
					limit = 1024
				}
				wantFailure(t, "I6", func(seed uint64) string { return wrongRefusals(seed, limit, off) })
				return
			}
			plan := edgeSchedule
			if off == rule.ReleaseOnce {
				plan = restarting(plan)
			}
			p, failure, _ := RunSchedules(5000, plan, func(o *SimOptions) {
				o.Unsafely = func(l *ledger.Ledger) { l.DisabledStrict = off }
			})
			if p == nil || Kind(failure) != "I8" {
				t.Fatalf("no schedule misses it: %s", failure)
			}
			t.Logf("schedule %d: %s", p.Seed, failure)
		})
	}
}
