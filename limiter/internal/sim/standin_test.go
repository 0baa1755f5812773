package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/standin"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// restarts adds orderly restarts to a simulation, as limiter.StandIns and package departure carry them out. While a stand-in holds
// a node's shares, they take the node's place in Sim.Nodes, so they get its packets.
type restarts struct {
	*Sim
	stopped map[int]*SimNode         // the nodes that have stopped in order, by index
	notes   map[string]clock.Absence // the absences on the nodes' disks
	exports map[int][]byte           // the shares that are on their way
	shares  map[*SimNode]*standin.Share
	strays  []*SimNode       // the shares that their restarted nodes could not reach
	last    map[int]*SimNode // the latest share of each node, unless it has passed its counters on
	late    int              // how often a node has recovered its shares from a stand-in's records
}

func newRestarts(seed uint64, opt SimOptions, off rule.Safeguards) *restarts {
	r := &restarts{
		stopped: map[int]*SimNode{}, notes: map[string]clock.Absence{}, exports: map[int][]byte{}, shares: map[*SimNode]*standin.Share{},
		last: map[int]*SimNode{},
	}
	opt.Unsafely = func(l *ledger.Ledger) {
		l.Disabled = off
		if a, ok := r.notes[l.Self]; ok {
			standin.Resume(l, a)
		}
	}
	r.Sim = New(seed, opt)
	return r
}

func (r *restarts) state() *rule.State { return &r.Log[len(r.Log)-1] }

func (r *restarts) commit(in rule.StandIn) {
	st := *r.state()
	st.StandIns = append(slices.DeleteFunc(slices.Clone(st.StandIns), func(o rule.StandIn) bool { return o.Node == in.Node }), in)
	r.Log = append(r.Log, st)
	r.logf("stand-in %+v", in)
}

// stop stops the node with this index in order, if it can. The node is killed after the given number of steps, of which there
// are three.
func (r *restarts) stop(i int, lasts int64, steps int) {
	n := r.Nodes[i]
	if !n.Up || r.stopped[i] != nil {
		return
	}
	long, err := standin.Check(n.Led, r.Instant(n))
	if err != nil {
		return
	}
	in := rule.StandIn{Node: n.ID, Incarnation: n.Inc, Holder: "another", UntilMillis: r.Clock(n) + lasts, Long: long && (n.Inc+uint64(i))%5 != 4}
	r.commit(in)
	if steps > 1 {
		r.notes[n.ID] = standin.Pending(n.Led.Absence.Load(), in)
	}
	if steps > 2 {
		r.export(i, n.Led, in)
	}
	r.Kill(n)
	r.stopped[i] = n
}

func (r *restarts) export(i int, l *ledger.Ledger, in rule.StandIn) {
	data, err := standin.Export(l, r.Instant(r.Nodes[i]), in)
	if r.exports[i] = data; err != nil {
		r.fail("export: %v", err)
	}
	r.logf("n%d is exported", i)
}

// hold delivers the export of the node with this index to a host.
func (r *restarts) hold(i int, host *SimNode) {
	data := r.exports[i]
	if data == nil || !host.Up || r.shares[host] != nil {
		return
	}
	delete(r.exports, i)
	delete(r.last, i)
	records := table.NewRecords(make([]uint64, mapped.HeaderWords+r.opt.Slots*mapped.SlotWords), r.opt.Slots, "host", 0)
	share, err := standin.Open(data, host.Led, records, r.Instant(host))
	if err != nil || !share.Follow(host.Led.View.Load().State) {
		r.logf("n%d is not held: %v", i, err)
		return
	}
	n := &SimNode{Index: i, ID: share.Self, Led: share.Ledger, Offset: host.Offset, Up: true, Late: true, stalled: true}
	r.Nodes[i], r.shares[n], r.last[i] = n, share, n
	r.logf("%s holds n%d", host.ID, i)
}

// release stops the held share of the node with this index, and exports it.
func (r *restarts) release(i int) {
	if n := r.Nodes[i]; n.Up && r.shares[n] != nil {
		r.export(i, n.Led, *r.shares[n].StandIn)
		r.Kill(n)
	}
}

// start starts the node with this index. If its shares are on their way, it takes them back. The result is true if it has.
func (r *restarts) start(i, how int) (back bool) {
	if held := r.Nodes[i]; r.shares[held] != nil && held.Up {
		held.Waiting, r.strays = nil, append(r.strays, held)
	}
	if n := r.stopped[i]; n != nil {
		r.Nodes[i] = n
	}
	n, data := r.Nodes[i], r.exports[i]
	delete(r.stopped, i)
	delete(r.exports, i)
	if n.Up {
		return false
	}
	r.Start(n, how)
	if !n.Late {
		r.learn(n, len(r.Log))
	}
	back = data != nil && standin.TakeBack(n.Led, data, r.Instant(n)) == nil
	r.raise(n)
	r.logf("%s starts in mode %d, shares back: %t", n.ID, how, back)
	return back
}

// settle does what the running node n does after its start: it ends its stand-in, and writes its absence down.
func (r *restarts) settle(n *SimNode) {
	if !n.Up || r.shares[n] != nil {
		return
	}
	if in := r.state().StandInFor(n.ID); in.Holder != "" {
		in.Holder = ""
		r.commit(in)
	}
	standin.Settle(n.Led)
	r.recoverLent(n)
	if a := n.Led.Absence.Load(); a != nil && !a.Pending {
		r.notes[n.ID] = *a
	}
}

// recoverLent gives n the records of its last stand-in, if that has stopped.
func (r *restarts) recoverLent(n *SimNode) {
	held := r.last[n.Index]
	if held == nil || held.Up || held.Led.Inc != standin.Awaited(n.Led) {
		return
	}
	spent, complete := table.Salvage(held.Led.Records.Words, "host")
	var list []byte
	for i := range spent {
		list = ledger.AppendSpent(list, &spent[i])
	}
	if complete && standin.Recover(n.Led, list, r.Instant(n)) {
		r.late++
		r.logf("%s recovers %+v", n.ID, spent)
	}
}

// tend renews the held shares' histories of the clock. If follow is true, they also learn the newest state.
func (r *restarts) tend(follow bool) {
	for _, n := range slices.Concat(r.Nodes, r.strays) {
		if share := r.shares[n]; share != nil && n.Up {
			if follow && !share.Follow(*r.state()) {
				r.Kill(n)
			}
			Allow(n.Led, r.Instant(n))
		}
	}
}

// useUp spends all that any ledger has of bucket b.
func (r *restarts) useUp(b int) {
	nodes := r.Nodes
	r.Drain(b)
	r.Nodes = r.strays
	cut := r.loss
	r.loss = 100
	r.Drain(b)
	r.Nodes, r.loss = nodes, cut
}

// restartSchedule mixes the steps of orderly restarts with load and faults, and returns the simulation.
func restartSchedule(seed uint64, off rule.Safeguards, tracing bool) *restarts {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 12))}
	opt := SimOptions{
		Nodes: 2 + g.rng.IntN(3), Slots: g.pick(4, 64, 64), Delay: int64(g.pick(1, 1, 50)), Full: g.pick(0, 1),
		loss: g.pick(0, 0, 20), repeat: g.pick(0, 30), Skew: int64(g.pick(0, 400, 10_000, 70_000)), Whole: seed%2 == 0,
	}
	for i := range 1 + g.rng.IntN(2) {
		rl := rule.Rule{
			Limit: int64(g.pick(2, 6, 20, 100)), Window: int64(g.pick(1, 10, 60, 60, 60, 120)), Algorithm: rule.Algorithm(1 + g.rng.IntN(3)),
		}
		if seed%3 == 2 {
			rl.Window *= 61
		}
		if rl.Algorithm == rule.TokenBucket {
			rl.Burst, opt.Skew = g.burst(rl.Limit), min(opt.Skew, 400)
		}
		opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{byte(i)}), rl})
	}
	r := newRestarts(seed, opt, off)
	r.tracing = tracing
	do := func(st Step) {
		st.Seed = g.rng.Uint64()
		r.logf("%s", st)
		r.Do(st)
	}
	crashes, rosters, lags, pace := g.pick(0, 30), g.pick(0, 0, 40), g.pick(0, 500, 950), g.pick(20, 300, 3000)
	for round := 0; round < 120 && r.Failure == ""; round++ {
		i, b := g.rng.IntN(len(r.Nodes)), g.rng.IntN(len(r.Buckets))
		r.HorizonAt(r.Now + 4000)
		r.Advance(1 + g.rng.Int64N(int64(g.pick(5, pace))))
		r.tend(!g.chance(lags))
		switch g.rng.IntN(12) {
		case 0, 1:
			r.stop(i, int64(g.pick(3000, 300_000, 300_000)), g.pick(1, 2, 3, 3, 3, 3, 3, 3))
			if g.chance(800) {
				r.hold(i, r.Nodes[g.rng.IntN(len(r.Nodes))])
			}
		case 2:
			r.release(i)
			r.hold(i, r.Nodes[g.rng.IntN(len(r.Nodes))])
		case 3, 4:
			if g.chance(750) {
				r.release(i)
			}
			r.start(i, g.pick(StartKeep, StartKeep, StartKeep, StartKeep, StartReboot, startGone, StartResized))
		case 5, 6:
			r.settle(r.Nodes[i])
		case 7:
			r.useUp(b)
		case 8:
			do(Step{Op: opReplay, a: 16})
		case 9:
			do(Step{Op: op(g.pick(int(opGossip), int(opSweep), int(opRefund))), Node: i})
		case 10:
			// A held share has no token file, and takes no part in summaries.
			if !slices.ContainsFunc(r.Nodes, func(n *SimNode) bool { return n.Led.Tokens.Evidence.TokenFile == nil }) {
				TakeSummary(r.Sim, r.Nodes[i])
			}
		}
		if g.chance(crashes) {
			do(Step{Op: opCrash, Node: i})
		}
		if g.chance(rosters) {
			do(Step{Op: op(g.pick(int(OpRemove), int(OpJoin), int(opReset), int(opHandBack))), Node: i, other: b})
		}
		if r.shares[r.Nodes[i]] == nil && g.chance(lags/10) {
			do(Step{Op: opLate, Node: i, a: int64(g.pick(0, 0, 1))})
		}
		for range g.rng.IntN(3) {
			do(Step{Op: opHoard, Node: g.rng.IntN(len(r.Nodes)), other: b, a: int64(g.pick(1, 10, 40, 60))})
			r.Advance(2)
			r.Advance(2)
		}
	}
	return r
}

func TestStandIn_NeverOver(t *testing.T) {
	t.Parallel()
	var held, strays, late int
	count := 200
	if Short() {
		count = 20
	}
	for seed := range uint64(count) {
		r := restartSchedule(seed, 0, false)
		late += r.late
		if held, strays = held+len(r.shares), strays+len(r.strays); r.Failure != "" {
			trace := restartSchedule(seed, 0, true).Trace
			for _, line := range trace[max(len(trace)-80, 0):] {
				t.Log(line)
			}
			t.Fatalf("schedule %d, %+v: %s", seed, r.opt, r.Failure)
		}
	}
	if held < count || strays == 0 || late == 0 {
		t.Errorf("stand-ins held shares %d times, went on %d times beside their nodes, and left records %d times", held, strays, late)
	}
}

// movedLoanSchedule stops a node that holds an unspent loan, and starts it without its shares. It returns the failure, or "".
func movedLoanSchedule(seed uint64, off rule.Safeguards) string {
	rl := rule.Rule{Limit: 30, Window: 60, Algorithm: rule.FixedWindow + rule.Algorithm(seed%2)}
	r := newRestarts(seed, SimOptions{
		Nodes: 3, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, nil), rl}},
	}, off)
	for range 11 {
		r.Attempt(r.Nodes[0], r.One(0))
		Tick(r.Sim, 5)
	}
	r.stop(0, 300_000, 3)
	r.hold(0, r.Nodes[1])
	r.useUp(0)
	r.start(0, StartKeep)
	r.useUp(0)
	return r.Failure
}

func TestStandIn_MovedLoanIsSpentOnce(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		if failure := movedLoanSchedule(seed, 0); failure != "" {
			t.Errorf("schedule %d: %s", seed, failure)
		}
	}
}

// A node stops in order. Whatever happens to its stand-in but a power loss, each client gets exactly its limit of an hour.
func TestStandIn_LongWindowsLoseNothing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(24) {
		rl := rule.Rule{Limit: []int64{3, 30, 100}[seed%3], Window: 86_400, Algorithm: rule.FixedWindow + rule.Algorithm(seed/3%2)}
		opt := SimOptions{Nodes: 3, Slots: 256, Delay: 1, Whole: true}
		for i := range byte(6) {
			opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, []byte{i, byte(seed)}), rl})
		}
		r := newRestarts(seed, opt, 0)
		left := slices.Repeat([]int64{rl.Limit}, len(r.Buckets))
		send := func(when string, most int64, nodes ...int) {
			for b := range left {
				for range min(r.Rng.Int64N(most+1), left[b]) {
					left[b]--
					if v := r.awaitOn(r.Nodes[nodes[r.Rng.IntN(len(nodes))]], b); v.Outcome != rule.Admitted {
						t.Fatalf("seed %d, %+v, %s, with %d left: %+v", seed, rl, when, left[b]+1, v)
					}
				}
			}
			live(r.Sim, 50)
			r.tend(true)
		}
		send("before the stop", rl.Limit/3, 0, 1, 2)
		r.stop(0, 300_000, 3)
		r.hold(0, r.Nodes[1])
		r.Advance(1)
		send("while the node is down", rl.Limit, 1, 2)
		killed := seed/6%2 == 1
		if killed {
			r.Kill(r.Nodes[0])
		}
		r.release(0)
		if back := r.start(0, StartKeep); back == killed {
			t.Fatalf("seed %d: the export is back: %t", seed, back)
		}
		r.settle(r.Nodes[0])
		r.Advance(1)
		r.settle(r.Nodes[0])
		live(r.Sim, 50)
		if lost := r.state().Shortfalls(rl, r.Now, func(string) bool { return false }); len(lost) > 0 {
			t.Errorf("seed %d: the account lists %+v", seed, lost)
		}
		for b := range left {
			r.useUp(b)
		}
		// An unused loan to the process that has stopped can be missing.
		missing := rl.Limit * int64(len(r.Buckets))
		for _, tally := range r.tally {
			missing -= tally.Used
		}
		if r.Failure != "" || missing > rl.Limit/advancesPerLimit*int64(len(r.Buckets)) {
			t.Errorf("seed %d, %+v: %d units are missing %s", seed, rl, missing, r.Failure)
		}
	}
}

// A node joins, and the stand-in of an old node grants it units. The old node must not send that grant again after its restart.
func TestStandIn_GrantIsCreditedOnce(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 60, Window: 60, Algorithm: rule.SlidingWindow}
	r := newRestarts(1, SimOptions{Nodes: 2, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.BucketID{1}, rl}}}, 0)
	for range 30 {
		r.Attempt(r.Nodes[1], r.One(0))
	}
	Tick(r.Sim, 30)
	r.Do(Step{Op: OpJoin, Node: 2})
	r.HorizonAt(r.Now + 120_000)
	r.Advance(15_000)
	r.Heartbeats()
	r.stop(0, 300_000, 3)
	r.hold(0, r.Nodes[1])
	pour := func(requests int) {
		for range requests {
			r.tend(true)
			r.Attempt(r.Nodes[2], r.One(0))
			Tick(r.Sim, 30)
		}
	}
	if pour(25); r.Admitted != 55 {
		t.Fatalf("%d of 55 pass %s", r.Admitted, r.Failure)
	}
	r.release(0)
	if !r.start(0, StartKeep) {
		t.Fatal("the shares have not come back")
	}
	r.settle(r.Nodes[0])
	var out wire.Outbox
	n, id := r.Nodes[0], &r.Buckets[0].ID
	n.Led.Windows.ResendTransfers(n.Led.Shards[rule.ShardOf(id)].Get(id), rule.GridOf(&rl).At(r.Now), r.Instant(n), &out)
	r.Transmit(n, &out)
	pour(30)
	if r.useUp(0); r.Failure != "" || r.Admitted != 60 {
		t.Errorf("%d pass, want 60 %s", r.Admitted, r.Failure)
	}
}

// A node borrows two units, two seconds apart, and its stand-in releases the first when it has expired. After its restart, the
// node must not release that unit again in place of the second.
func TestStandIn_UnitIsReleasedOnce(t *testing.T) {
	t.Parallel()
	for _, off := range []rule.StrictSafeguards{0, rule.ReleaseOnce} {
		rl := rule.Rule{Limit: 4, Window: 60, Algorithm: rule.SlidingWindow}
		r := newRestarts(1, SimOptions{
			Nodes: 2, Slots: 64, Delay: 1, Buckets: []SimBucket{{rule.BucketID{1}, rl}},
			started: func(l *ledger.Ledger) { l.DisabledStrict = off },
		}, 0)
		r.HorizonAt(r.Now + 600_000)
		spend := func(node int, after int64) {
			r.Advance(after)
			r.tend(true)
			r.Heartbeats()
			r.Gossip()
			Tick(r.Sim, 2)
			r.await(r.Nodes[node], 1)
		}
		spend(0, 60_000-r.Now%60_000)
		spend(0, 0)
		spend(0, 4000) // the next subwindow has only loans
		spend(0, 2000)
		r.stop(0, 300_000, 3)
		r.hold(0, r.Nodes[1])
		for _, after := range []int64{58_100, 0, 0} {
			spend(1, after)
		}
		if r.Admitted != 7 {
			t.Fatalf("%d of 7 pass beside the stand-in %s", r.Admitted, r.Failure)
		}
		r.release(0)
		if !r.start(0, StartKeep) {
			t.Fatal("the shares have not come back")
		}
		r.settle(r.Nodes[0])
		spend(0, 0)
		spend(1, 0)
		if (Kind(r.Failure) == "I8") != (off != 0) {
			t.Errorf("without %#x: %d pass, and the failure is %q", off, r.Admitted, r.Failure)
		}
	}
}

// rollingRestart restarts all nodes in turn, each down for the given time. Clients send 90 % of their limits evenly to the nodes
// that run. Half of them begin when the first node is down. If orderly is false, the nodes are killed.
func rollingRestart(nodes int, downMillis int64, orderly bool) *restarts {
	opt := SimOptions{Nodes: nodes, Slots: 256, Delay: 1}
	for range 2 {
		for _, rl := range []rule.Rule{{Limit: 20, Window: 1}, {Limit: 10, Window: 10}, {Limit: 100, Window: 60}, {Limit: 10, Window: 60}} {
			for rl.Algorithm = rule.FixedWindow; rl.Algorithm <= rule.TokenBucket; rl.Algorithm++ {
				rl.Burst = rl.Limit * int64(Btoi(rl.Algorithm == rule.TokenBucket))
				opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, []byte{byte(len(opt.Buckets))}), rl})
			}
		}
	}
	r := newRestarts(uint64(nodes), opt, 0)
	active, begun, sent := len(r.Buckets)/2, make([]int64, len(r.Buckets)), make([]int64, len(r.Buckets))
	serving := func(n *SimNode) bool { return n.Up && r.shares[n] == nil }
	run := func(ms int64) {
		for to := r.Now + ms; r.Now < to && r.Failure == ""; {
			next := min(to, r.Now-r.Now%50+50)
			for b := range active {
				rl := r.Buckets[b].Rule
				if begun[b] == 0 {
					begun[b] = r.Now
				}
				due := func() int64 { return begun[b] + sent[b]*rl.Window*10_000/(rl.Limit*9) }
				for ; due() <= r.Now; sent[b]++ {
					up := slices.DeleteFunc(slices.Clone(r.Nodes), func(n *SimNode) bool { return !serving(n) })
					r.Attempt(up[int(sent[b])%len(up)], r.One(b))
				}
				next = min(next, due())
			}
			if len(r.net) > 0 || slices.ContainsFunc(r.Nodes, func(n *SimNode) bool { return len(n.Waiting) > 0 }) {
				next = r.Now + 1
			}
			r.Advance(next - r.Now)
			if r.Now%50 == 0 {
				r.HorizonAt(r.Now - r.Now%1000 + 10_000)
				r.tend(true)
				for _, n := range r.Nodes {
					if n.Up {
						r.SendUpdates(n)
					}
				}
				r.Heartbeats()
			}
		}
	}
	const transit = 20 // milliseconds
	run(20_000)
	for i, n := range slices.Clone(r.Nodes) {
		for len(n.Waiting) > 0 {
			run(1)
		}
		if !orderly {
			r.Kill(n)
		}
		r.stop(i, 300_000, 3)
		run(transit)
		r.hold(i, r.Nodes[(i+1)%nodes])
		active = len(r.Buckets)
		run(downMillis)
		r.release(i)
		run(transit)
		if r.start(i, StartKeep) != orderly {
			r.fail("%s has not got its shares back", n.ID)
		}
		r.settle(n)
		r.Heartbeats()
		run(3000)
		loss := n.Led.Losses(r.Instant(n))
		if orderly && (len(loss) != 1 || loss[0].ShortMillis+loss[0].MinuteMillis+loss[0].RecordedMillis != 0) {
			r.fail("%s reports %+v", n.ID, loss)
		}
	}
	run(61_000)
	return r
}

func TestStandIn_RollingRestartRefusesNobody_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if RaceEnabled {
		t.Skip("uses one goroutine; slow with the race detector")
	}
	for _, c := range []struct {
		nodes int
		down  int64
	}{{3, 0}, {3, 10_000}, {3, 120_000}, {5, 0}, {5, 10_000}} {
		t.Run(fmt.Sprintf("%d nodes, down for %d ms", c.nodes, c.down), func(t *testing.T) {
			t.Parallel()
			if r := rollingRestart(c.nodes, c.down, true); r.Failure != "" || r.Refused+r.Undecided > 0 || r.Admitted < 5000 {
				t.Errorf("%d admitted, %d refused, %d undecided; %s", r.Admitted, r.Refused, r.Undecided, r.Failure)
			}
		})
	}
	if r := rollingRestart(3, 10_000, false); r.Refused == 0 {
		t.Errorf("killing the nodes refuses none of %d requests, so the clients prove nothing", r.Admitted)
	}
}
