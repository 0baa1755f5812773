package netfault

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/checker"
	"sluice/node/cluster/timeouts"
)

// faultKind is one way in which the campaign harms a cluster.
type faultKind struct {
	name string
	// whole says that the fault concerns the cluster as a whole. A group has at most one such fault.
	whole bool
	// first and last say that the fault begins or ends its group. One that leaves no victim for another fault must be last.
	first, last bool
	inject      func(c *campaign, victim *member, f plannedFault)
}

// plannedFault is a fault with all that the seed decides about it.
type plannedFault struct {
	*faultKind
	leader bool          // the victim is the leader, if it still runs
	choice int           // picks the victim otherwise, and a variant of the fault
	lasts  time.Duration // until the next fault of the group, or until the campaign heals all of them
}

const (
	lateElections = "late packets in elections"
	growth        = "growth"
	shrinking     = "shrinking"
)

// deck returns each kind of fault once.
func deck() []*faultKind {
	return []*faultKind{
		{name: "kill", inject: func(c *campaign, m *member, f plannedFault) {
			c.end(m)
			c.supervise(m, f)
		}},
		{name: "power cut", inject: func(c *campaign, m *member, f plannedFault) {
			c.cutPower(m)
			c.supervise(m, f)
		}},
		{name: "power cut of all", whole: true, last: true, inject: func(c *campaign, _ *member, f plannedFault) {
			for _, m := range c.members {
				c.cutPower(m)
			}
			c.heal()
			c.load.pause(time.Duration(f.choice%8) * time.Second)
			c.startStopped()
		}},
		{name: "lost majority", whole: true, last: true, inject: func(c *campaign, survivor *member, _ plannedFault) {
			for _, m := range c.members {
				if m != survivor {
					c.end(m)
				}
			}
			c.heal()
			c.load.pause(grace + 2*time.Second)
			c.end(survivor)
			c.restart(survivor)
		}},
		{name: "orderly restart", inject: func(c *campaign, m *member, _ plannedFault) {
			c.terminate(m)
		}},
		{name: "pause", inject: func(c *campaign, m *member, _ plannedFault) {
			c.pause(m)
		}},
		partition("partition", checker.CutOff, func(t *testing.T, victim, other, _ int) {
			cut(t, victim, other)
			cut(t, other, victim)
		}),
		partition("one-way partition", checker.CutOff, func(t *testing.T, victim, other, choice int) {
			if choice%2 == 0 {
				victim, other = other, victim
			}
			cut(t, victim, other)
		}),
		partition("partition of gossip", checker.NoGossip, cutBothWays("7101")),
		partition("partition of Raft", checker.CutOff, cutBothWays("7100")),
		{name: "delay", inject: func(c *campaign, _ *member, f plannedFault) {
			c.load.noteFault("", checker.Delayed)
			most := time.Duration(20+f.choice%100) * time.Millisecond
			c.relay.divert(c.t, true)
			c.relay.change(weather{least: most / 3, most: most, late: 0.03, lateBy: 400 * time.Millisecond, twice: 0.1, lost: 0.02})
		}},
		{name: lateElections, inject: (*campaign).disturbElections},
		{name: "full disk", inject: func(c *campaign, m *member, _ plannedFault) {
			c.load.noteFault(m.name, checker.FullDisk)
			m.starved = true
			c.undo = append(c.undo, fillDisk(c.t, c.disk(m.machine)))
		}},
		{name: "slow disk", inject: slowDisk},
		{name: "unsteady disk", inject: func(c *campaign, m *member, f plannedFault) {
			c.load.noteFault(m.name, checker.Unsteady)
			c.slowDown(m, []time.Duration{500, 1200, 3000}[f.choice%3]*time.Millisecond, 2+f.choice%7)
		}},
		// This fault stands alone and lasts long, so that every seed has a fault during which all answers are owed.
		{name: "slow disk of the leader", first: true, last: true, inject: func(c *campaign, _ *member, f plannedFault) {
			f.leader = true
			slowDisk(c, c.victim(f), f)
			c.load.pause(12 * time.Second)
		}},
		// This fault lasts beyond the time in which a slow disk may fail requests under a quota.
		{name: "unsteady disk of the leader", first: true, last: true, inject: func(c *campaign, _ *member, f plannedFault) {
			f.leader = true
			m := c.victim(f)
			c.load.noteFault(m.name, checker.Unsteady)
			c.slowDown(m, 1200*time.Millisecond, 4)
			c.undo = append(c.undo, c.load.probeFirstDraws())
			c.load.pause(12 * time.Second)
		}},
		{name: "slow disks of all", whole: true, inject: func(c *campaign, _ *member, _ plannedFault) {
			c.load.noteFault("", checker.SlowDisks)
			for _, m := range c.members {
				c.slowDown(m, 500*time.Millisecond, 1)
			}
		}},
		{name: "lost machine", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.end(m)
			c.loseMachine(m)
		}},
		{name: "autoscaler kills", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.scaleUp()
			c.end(m)
			c.loseMachine(m)
		}},
		{name: "autoscaler stops", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.scaleUp()
			c.scaleDown(m, false)
		}},
		{name: "autoscaler stops with leave_on_stop", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.scaleUp()
			c.scaleDown(m, true)
		}},
		{name: "replaced machine", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.planRemoval(m)
			c.join()
		}},
		// This fault stands alone, because nodes that start without a leader are rightly superseded by a recovered cluster.
		{name: "needless recovery", first: true, last: true, inject: (*campaign).recoverNeedlessly},
		{name: "old disk", whole: true, inject: (*campaign).startWithOldDisk},
		{name: "empty disk", whole: true, inject: (*campaign).startWithEmptyDisk},
		{name: "removed node starts", whole: true, inject: (*campaign).startRemoved},
		{name: growth, whole: true, inject: func(c *campaign, _ *member, _ plannedFault) {
			c.join()
			c.join()
		}},
		{name: shrinking, whole: true, inject: func(c *campaign, m *member, f plannedFault) {
			c.planRemoval(m)
			c.planRemoval(c.victim(f))
		}},
	}
}

// partition returns a fault that applies sever to the links between the victim's machine and each other machine.
func partition(name string, harm checker.Harm, sever func(t *testing.T, victim, other, choice int)) *faultKind {
	return &faultKind{name: name, inject: func(c *campaign, m *member, f plannedFault) {
		c.load.noteFault(m.name, harm)
		m.cutOff = true
		for _, other := range c.members {
			if other != m {
				sever(c.t, m.machine, other.machine, f.choice)
			}
		}
	}}
}

func cutBothWays(port string) func(*testing.T, int, int, int) {
	return func(t *testing.T, victim, other, _ int) {
		cutPort(t, victim, other, port)
		cutPort(t, other, victim, port)
	}
}

func (c *campaign) pause(m *member) {
	c.load.noteFault(m.name, checker.Paused)
	m.paused = true
	if err := sluicetest.Pause(c.running[m.machine].cmd.Process.Pid); err != nil && c.runs(m) {
		c.t.Fatal(err)
	}
}

// cutPower kills a node, and gives its machine a new boot ID.
func (c *campaign) cutPower(m *member) {
	c.load.noteFault(m.name, checker.DataLost)
	c.end(m)
	c.load.record(func(h *checker.History) { h.PowerCuts = append(h.PowerCuts, time.Now()) })
	c.bootIDs[m.machine] = c.path(m.machine, unique("boot"))
	write(c.t, c.bootIDs[m.machine], fmt.Appendf(nil, "%08x-0000-4000-8000-%012x\n", rand.Uint32(), rand.Uint64()>>16))
}

func slowDisk(c *campaign, m *member, f plannedFault) {
	delay := []time.Duration{300, 500, 800, 1200, 3000}[f.choice%5] * time.Millisecond
	stalls := 2*delay > timeouts.Write // a write syncs twice
	if stalls && leads(m.machine) {
		c.load.record(func(h *checker.History) { h.LeaderStalls = append(h.LeaderStalls, time.Now()) })
	}
	c.load.noteFault(m.name, checker.SlowDisk)
	c.slowDown(m, delay, 1)
}

// slowDown makes syncs on a node's machine take this long: one in so many, at random.
func (c *campaign) slowDown(m *member, delay time.Duration, oneIn int) {
	c.logf("one in %d syncs of %s takes %v", oneIn, m.name, delay)
	disk := c.disks[m.machine]
	disk.SetOneIn(oneIn)
	disk.SetDelay(delay)
	c.undo = append(c.undo, func() { disk.SetDelay(0) })
}

// loseMachine notes that a node which has ended will never return.
func (c *campaign) loseMachine(m *member) {
	c.load.noteFault(m.name, checker.DataLost)
	m.lost = true
}

func (c *campaign) planRemoval(m *member) {
	c.load.noteFault(m.name, checker.Leaving)
	m.leaving = true
}

// supervise starts every other killed node at once, as systemd does. The rest stay down until the status says to start them.
func (c *campaign) supervise(m *member, f plannedFault) {
	if f.choice%2 == 0 {
		c.restart(m)
	}
}

// schedule deals groups of faults from shuffled decks.
type schedule struct {
	rng         *rand.Rand
	kinds, left []*faultKind
}

func newSchedule(seed uint64, kinds []*faultKind) *schedule {
	return &schedule{rng: rand.New(rand.NewPCG(seed, 1)), kinds: kinds}
}

// next returns up to three faults that overlap.
func (s *schedule) next() (group []plannedFault) {
	if len(s.left) == 0 {
		s.left = slices.Clone(s.kinds)
		s.rng.Shuffle(len(s.left), reflect.Swapper(s.left))
		index := func(name string) int {
			return slices.IndexFunc(s.left, func(k *faultKind) bool { return k.name == name })
		}
		if grows, shrinks := index(growth), index(shrinking); shrinks < grows {
			s.left[grows], s.left[shrinks] = s.left[shrinks], s.left[grows]
		}
	}
	for size := []int{1, 2, 2, 3, 3}[s.rng.IntN(5)]; len(group) < size && len(s.left) > 0; s.left = s.left[1:] {
		f := plannedFault{s.left[0], s.rng.IntN(2) == 0, s.rng.IntN(1 << 20), time.Duration(500+s.rng.IntN(4000)) * time.Millisecond}
		if f.first && len(group) > 0 || f.whole && slices.ContainsFunc(group, func(f plannedFault) bool { return f.whole }) {
			break
		}
		switch {
		case f.last:
			group, size = append(group, f), 0
		case f.whole:
			group = slices.Insert(group, 0, f) // a change of members begins while the cluster is healthy
		default:
			group = append(group, f)
		}
	}
	// The last fault outlasts the staleness of credentials and the grace time, and often the horizon and the next roster.
	group[len(group)-1].lasts += holdsAnywhere + time.Duration(3000+s.rng.IntN(3000))*time.Millisecond
	return group
}

// victim picks a node that runs and stays a member. An earlier fault of the group may have hit its network or its disk.
func (c *campaign) victim(f plannedFault) *member {
	var candidates []*member
	for _, m := range c.members {
		if !m.down && !m.paused && !m.joining && !m.leaving {
			if f.leader && m.name == c.leader {
				return m
			}
			candidates = append(candidates, m)
		}
	}
	return candidates[f.choice/2%len(candidates)]
}

// suffer makes the faults of a group, one on top of the other. Meanwhile the operator goes on with planned removals.
func (c *campaign) suffer(group []plannedFault) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for _, f := range group {
		m := c.victim(f)
		c.logf("fault: %s (%s, the leader was %s), then %v", f.name, m.name, c.leader, f.lasts)
		f.inject(c, m, f)
		c.faults[f.name]++
		c.made++
		for over := time.Now().Add(f.lasts); time.Now().Before(over); <-tick.C {
			if slices.ContainsFunc(c.members, func(m *member) bool { return m.leaving }) {
				c.removeLeavers()
			}
		}
	}
}

// heal undoes what the campaign has done to the network, the disks and the paused processes. It starts no node.
func (c *campaign) heal() {
	mend(c.t)
	c.relay.divert(c.t, false)
	c.relay.change(weather{})
	for _, undo := range c.undo {
		undo()
	}
	c.undo = nil
	for _, m := range c.members {
		if m.paused {
			c.running[m.machine].cmd.Process.Signal(syscall.SIGCONT)
		}
		m.paused, m.cutOff = false, false
	}
	for _, m := range c.members {
		if m.starved && !c.runs(m) {
			c.load.noteFault(m.name, checker.Down)
		}
	}
	c.load.noteRepair("", time.Now(), checker.Paused, checker.CutOff, checker.NoGossip, checker.Delayed, checker.FullDisk, checker.SlowDisk, checker.SlowDisks, checker.Unsteady)
	c.logf("healed")
}

func TestSchedule_DealsEveryKindFromTheSeed(t *testing.T) {
	deal := func(seed uint64) (text string) {
		s, seen := newSchedule(seed, deck()), map[string]bool{}
		for dealt := 0; dealt < len(deck()); {
			group, whole := s.next(), 0
			for i, f := range group {
				switch {
				case f.name == shrinking && !seen[growth]:
					t.Errorf("seed %d: %s comes before %s, want it afterwards", seed, f.name, growth)
				case f.last && i < len(group)-1:
					t.Errorf("seed %d: %s is fault %d of %d, want it last", seed, f.name, i+1, len(group))
				case f.first && i > 0:
					t.Errorf("seed %d: %s is fault %d of %d, want it first", seed, f.name, i+1, len(group))
				}
				if f.whole {
					whole++
				}
				dealt, seen[f.name] = dealt+1, true
				text += fmt.Sprintln(f.name, f.leader, f.choice, f.lasts)
			}
			if len(group) > 3 || whole > 1 {
				t.Errorf("seed %d: a group has %d faults, %d of them of the whole cluster", seed, len(group), whole)
			}
		}
		if len(seen) != len(deck()) {
			t.Errorf("seed %d: the first faults are only %v", seed, seen)
		}
		return text
	}
	for seed := range uint64(200) {
		if first := deal(seed); first != deal(seed) || first == deal(seed+1) {
			t.Errorf("seed %d does not decide the faults", seed)
		}
	}
}
