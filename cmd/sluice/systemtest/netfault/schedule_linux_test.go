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
)

// faultKind is one way in which the campaign harms a cluster.
type faultKind struct {
	name string
	// whole says that the fault concerns the cluster as a whole. A group has at most one such fault.
	whole  bool
	inject func(c *campaign, victim *member, f plannedFault)
}

// plannedFault is a fault with all that the seed decides about it.
type plannedFault struct {
	*faultKind
	leader bool          // the victim is the leader, if it still runs
	choice int           // picks the victim otherwise, and a variant of the fault
	lasts  time.Duration // until the next fault of the group, or until the campaign heals all of them
}

const (
	growth    = "growth"
	shrinking = "shrinking"
	blackout  = "power cut of all"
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
		{name: blackout, whole: true, inject: func(c *campaign, _ *member, _ plannedFault) {
			for _, m := range c.members {
				c.cutPower(m)
			}
		}},
		{name: "orderly restart", inject: func(c *campaign, m *member, _ plannedFault) {
			m.down = true
			c.running[m.machine].cmd.Process.Signal(syscall.SIGTERM)
		}},
		{name: "pause", inject: func(c *campaign, m *member, _ plannedFault) {
			m.paused = true
			if err := sluicetest.Pause(c.running[m.machine].cmd.Process.Pid); err != nil && c.runs(m) {
				c.t.Fatal(err)
			}
		}},
		partition("partition", func(t *testing.T, victim, other, _ int) {
			cut(t, victim, other)
			cut(t, other, victim)
		}),
		partition("one-way partition", func(t *testing.T, victim, other, choice int) {
			if choice%2 == 0 {
				victim, other = other, victim
			}
			cut(t, victim, other)
		}),
		partition("partition of gossip", cutBothWays("7101")),
		partition("partition of Raft", cutBothWays("7100")),
		{name: "delay", inject: func(c *campaign, _ *member, f plannedFault) {
			most := time.Duration(20+f.choice%100) * time.Millisecond
			c.relay.divert(c.t, true)
			c.relay.change(weather{least: most / 3, most: most, late: 0.03, lateBy: 400 * time.Millisecond, twice: 0.1, lost: 0.02})
		}},
		{name: "full disk", inject: func(c *campaign, m *member, _ plannedFault) {
			m.starved = true
			c.undo = append(c.undo, fillDisk(c.t, c.disk(m.machine)))
		}},
		{name: "lost machine", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			c.end(m)
			m.lost = true
		}},
		{name: "replaced machine", whole: true, inject: func(c *campaign, m *member, _ plannedFault) {
			m.leaving = true
			c.join()
		}},
		{name: growth, whole: true, inject: func(c *campaign, _ *member, _ plannedFault) {
			c.join()
			c.join()
		}},
		{name: shrinking, whole: true, inject: func(c *campaign, m *member, f plannedFault) {
			m.leaving = true
			c.victim(f).leaving = true
		}},
	}
}

// partition returns a fault that applies sever to the links between the victim's machine and each other machine.
func partition(name string, sever func(t *testing.T, victim, other, choice int)) *faultKind {
	return &faultKind{name: name, inject: func(c *campaign, m *member, f plannedFault) {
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

// cutPower kills a node, and gives its machine a new boot ID.
func (c *campaign) cutPower(m *member) {
	c.end(m)
	c.load.record(func(h *checker.History) { h.PowerCuts = append(h.PowerCuts, time.Now()) })
	c.bootIDs[m.machine] = c.path(m.machine, unique("boot"))
	write(c.t, c.bootIDs[m.machine], fmt.Appendf(nil, "%08x-0000-4000-8000-%012x\n", rand.Uint32(), rand.Uint64()>>16))
}

// supervise starts every other killed node at once, as systemd does. The rest stay down until the status says to start them.
func (c *campaign) supervise(m *member, f plannedFault) {
	if f.choice%2 == 0 {
		c.restart(m)
	}
}

// schedule deals groups of faults from shuffled decks.
type schedule struct {
	rng  *rand.Rand
	left []*faultKind
}

func newSchedule(seed uint64) *schedule { return &schedule{rng: rand.New(rand.NewPCG(seed, 1))} }

// next returns up to three faults that overlap.
func (s *schedule) next() (group []plannedFault) {
	if len(s.left) == 0 {
		s.left = deck()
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
		if f.whole && slices.ContainsFunc(group, func(f plannedFault) bool { return f.whole }) {
			break
		}
		switch {
		case f.name == blackout:
			group, size = append(group, f), 0 // it leaves no victim for another fault
		case f.whole:
			group = slices.Insert(group, 0, f) // a change of members begins while the cluster is healthy
		default:
			group = append(group, f)
		}
	}
	// The last fault outlasts the staleness of credentials, and often the horizon and the next roster.
	group[len(group)-1].lasts += holdsAnywhere + time.Duration(2000+s.rng.IntN(4000))*time.Millisecond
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
	c.logf("healed")
}

func TestSchedule_DealsEveryKindFromTheSeed(t *testing.T) {
	deal := func(seed uint64) (text string) {
		s, seen := newSchedule(seed), map[string]bool{}
		for dealt := 0; dealt < len(deck()); {
			group, whole := s.next(), 0
			for i, f := range group {
				if f.name == shrinking && !seen[growth] || f.name == blackout && i < len(group)-1 {
					t.Errorf("seed %d: %s comes too early", seed, f.name)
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
