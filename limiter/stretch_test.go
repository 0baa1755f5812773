package limiter

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// allow lets the ledger act by the clocks of t, as the mark's goroutine does.
func (l *ledger) allow(t instant) { l.times.Store(l.nextTimes(t)) }

// clockSim is a cluster at rest with one bucket of ten, in the first quarter of a window.
func clockSim(nodes int, rule Rule) *sim {
	s := newSim(uint64(nodes), simOptions{nodes: nodes, slots: 64, delay: 1,
		buckets: []simBucket{{bucketID(&[16]byte{}, "p", rule, []byte("s")), rule}}})
	w := rule.Window * 1000
	s.now = s.now - s.now%w + w/4
	s.leader = 0
	s.live(1)
	return s
}

// live lets time pass as in a cluster that lives: the leader raises the horizon, and nodes sweep.
func (s *sim) live(ms int) {
	for range max(ms/50, 1) {
		s.commitHorizon(4000)
		s.advance(int64(min(ms, 50)))
		for _, n := range s.nodes {
			if n.up {
				s.sweep(n)
			}
		}
	}
}

// ask sends requests to one node, and says how many were admitted and undecided.
func (s *sim) ask(n *simNode, count int) (admitted, undecided int) {
	a, u := s.admitted, s.undecided
	for range count {
		s.attempt(n, s.one(0))
		s.tick(3)
	}
	return s.admitted - a, s.undecided - u
}

// usedAround is what was admitted in the runs that hold part k.
func (s *sim) usedAround(k simKey) (used int64) {
	g := s.buckets[k.bucket].rule.grid()
	for n := g.first(k.n) - int64(btoi(g.parts > 1))*2; n <= g.last(k.n); n++ { // the requests took up to two parts
		used += s.at(simKey{k.simName, n}).used
	}
	return used
}

// A clock that was wrong costs nothing once it is right: of windows that it left the rest can be used, and of later ones all.
func TestStretch_UsableOnceTheClockIsRight_Long(t *testing.T) {
	t.Parallel()
	const hour = int64(3_600_000)
	for _, nodes := range []int{1, 3} {
		for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
			for _, window := range []int64{1, 60, 3600, 2_592_000} {
				for _, by := range []int64{40_000, hour / 3, 8 * hour, 40 * 24 * hour, 20_000 * 24 * hour, -8 * hour} {
					for _, lasts := range []int{500, 130_000} {
						for _, restart := range []string{"", "wrong", "right", "both"} {
							if lasts > 500 && restart != "" && window != 60 || by == 40_000 && lasts > 40_000 && (nodes == 1 || window == 60) {
								continue // it has acted in the windows that come next, or did not keep the last one for long enough
							}
							name := fmt.Sprintf("%d nodes, algorithm %d, window of %d s, %d ms off for %d ms, restart %q", nodes, alg, window, by, lasts, restart)
							s := clockSim(nodes, Rule{Limit: 10, Window: window, Algorithm: alg})
							n := s.nodes[nodes-1]
							again := func(when string) {
								if restart == when || restart == "both" {
									s.kill(n)
									s.start(n, startKeep)
								}
							}
							s.ask(n, 3)
							n.offset = by
							again("wrong")
							s.live(lasts)
							s.ask(n, 3)
							n.offset = 0
							again("right")
							s.live(100)
							if window < 60 && restart != "" {
								s.live(6000) // what was done in short windows is not recorded
							}
							if window == 1 {
								s.advance(1000 - s.now%1000)
							}
							_, undecided := s.ask(n, 40)
							if used := s.usedAround(s.key(n, 0, s.now)); undecided > 0 || used < 10 {
								t.Errorf("%s: %d of 10 used in the present window, %d undecided", name, used, undecided)
							}
							if by == 8*hour && lasts == 500 && restart == "" {
								s.advance(by) // to where the clock was
								s.live(50)
								key := s.key(n, 0, s.now)
								if _, undecided := s.ask(n, 40); undecided > 0 || alg == FixedWindow && s.at(key).used != 10 {
									t.Errorf("%s: %d of 10 used where the clock was, %d undecided", name, s.at(key).used, undecided)
								}
							}
							if s.failure != "" {
								t.Errorf("%s: %s", name, s.failure)
							}
						}
					}
				}
			}
		}
	}
}

// A node whose clock was ahead for longer than by how much has acted in the windows that come now, if nobody kept it from that. It says
// until when it cannot decide. With a horizon that others raise it did nothing there.
func TestStretch_AheadForLong(t *testing.T) {
	t.Parallel()
	const hour = int64(3_600_000)
	for _, nodes := range []int{1, 3} {
		s := clockSim(nodes, Rule{Limit: 10, Window: 60, Algorithm: FixedWindow})
		n := s.nodes[nodes-1]
		pass := func(ms int64) {
			for end := s.now + ms; s.now < end; {
				s.commitHorizon(25_000)
				s.advance(20_000)
			}
			s.live(50)
		}
		n.offset = hour
		pass(2 * hour)
		n.offset = 0
		s.live(50)
		until := n.led.goneUntil(s.now)
		if nodes == 3 {
			if admitted, _ := s.ask(n, 10); until != 0 || admitted != 10 {
				t.Errorf("one of three cannot decide until %d ms from now; %d admitted", until-s.now, admitted)
			}
			continue
		}
		if _, undecided := s.ask(n, 10); undecided != 10 || until < s.now+hour-3*60_000 || until > s.now+hour {
			t.Errorf("alone it says that it decides in %d ms; %d undecided", until-s.now, undecided)
		}
		pass(until - s.now)
		if admitted, _ := s.ask(n, 10); admitted != 10 || n.led.goneUntil(s.now) != 0 {
			t.Errorf("%d admitted when the node said that it would decide", admitted)
		}
	}
}

// Clocks that jump time and again leave no more to remember than there is room for, and the node goes on.
func TestStretch_Bounded(t *testing.T) {
	t.Parallel()
	s := clockSim(1, Rule{Limit: 10, Window: 60, Algorithm: FixedWindow})
	n := s.nodes[0]
	for i := range 200 {
		n.offset = []int64{0, 8 * 3_600_000, 0, 49 * 3_600_000, -3_600_000}[i%5]
		if i%7 == 0 {
			s.kill(n)
			s.start(n, i%2)
		}
		s.live(10_000)
		s.ask(n, 1)
		if got := len(n.led.times.Load().list); got > maxStretches {
			t.Fatalf("%d stretches", got)
		}
	}
	n.offset = 0
	s.live(50)
	s.advance(180_000)
	s.live(50)
	if admitted, _ := s.ask(n, 10); admitted != 10 || s.failure != "" {
		t.Errorf("%d of 10 admitted after many jumps; %s", admitted, s.failure)
	}
}

// A mark without stretches, as earlier versions wrote, says that the node may have acted at any time up to it. What was spent is still known.
func TestMark_OfAnEarlierVersion(t *testing.T) {
	t.Parallel()
	dirs := inDirs(t, 1)
	c := openCluster(t, 1, dirs)
	rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
	if o, v := take(c.node(0), rule, "s", 4); o != Admitted {
		t.Fatalf("%v %+v", o, v)
	}
	c.kill(t, 0)
	var cfg Config
	dirs(0, &cfg)
	words := []uint64{markMagic, 9, 1, uint64(c.clock.ms.Load() + 5000)}
	var old []byte
	for _, w := range append(words, hashWords(words...)) {
		old = binary.LittleEndian.AppendUint64(old, w)
	}
	if err := os.WriteFile(filepath.Join(cfg.Dir, markName), old, 0o600); err != nil {
		t.Fatal(err)
	}
	c.open(t, 0, dirs)
	if n := drain(t, c, rule, "s"); n != 6 {
		t.Errorf("%d admitted after the upgrade, want 6", n)
	}
	if n := drain(t, c, rule, "fresh"); n != 10 {
		t.Errorf("%d admitted of an untouched bucket after the upgrade, want 10", n)
	}
}
