package limiter

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"sluice/limiter/calendar"
)

func TestTokens_SlowScenes(t *testing.T) {
	t.Parallel()
	if p, failure, _ := runSchedules(*simSchedules/10, slowSchedule, nil); p != nil {
		p, failure = shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.seed, p.report(failure))
	}
}

// Three buckets of 12 a day are unused, half used and empty when something happens to the nodes.
func TestTokens_OutliveTheNodes(t *testing.T) {
	t.Parallel()
	wait := func(s *sim, seconds int) {
		for range seconds {
			s.horizonAt(s.now + 3000)
			s.advance(1000)
		}
	}
	replace := func(s *sim) {
		s.kill(s.nodes[2])
		s.do(step{op: opReplace, node: 2})
	}
	for name, c := range map[string]struct {
		event func(s *sim)
		want  [3]int
	}{
		"killed in turn": {func(s *sim) {
			for _, n := range s.nodes {
				s.kill(n)
				s.start(n, startKeep)
			}
		}, [3]int{12, 6, 0}},
		"out of the roster in turn": {func(s *sim) {
			for i, n := range s.nodes {
				s.kill(n)
				s.do(step{op: opRemove, node: i})
				wait(s, 20)
				s.start(n, startKeep)
				s.do(step{op: opJoin, node: i})
			}
		}, [3]int{12, 6, 0}},
		"one joins": {func(s *sim) { s.do(step{op: opJoin, node: 3}) }, [3]int{12, 6, 0}},
		"one is replaced": {func(s *sim) {
			s.depart(s.nodes[2])
			s.census(s.nodes[0])
			replace(s)
		}, [3]int{12, 4, 0}},
		"one is lost": {replace, [3]int{8, 4, 0}},
	} {
		opt := simOptions{nodes: 3, slots: 8}
		rule := Rule{Limit: 12, Window: 86_400, Algorithm: TokenBucket, Burst: 12}
		for i := range byte(3) {
			opt.buckets = append(opt.buckets, simBucket{bucketID(&[16]byte{1}, "policy", rule, []byte{i}), rule})
		}
		s := newSim(1, opt)
		for i := range 18 {
			s.attempt(s.nodes[i%3], s.one(min(1+i/6, 2)))
		}
		wait(s, 60)
		c.event(s)
		wait(s, 10)
		for _, n := range s.nodes {
			if len(s.log[len(s.log)-1].Rosters) > 1 {
				s.census(n)
			}
		}
		var got [3]int
		for b := range got {
			before := s.admitted
			for range 15 {
				wait(s, 1)
				s.attempt(s.nodes[0], s.one(b))
				s.tick(25)
			}
			got[b] = s.admitted - before
		}
		if got != c.want || s.failure != "" {
			t.Errorf("%s: %v pass, want %v %s", name, got, c.want, s.failure)
		}
	}
}

// unseal makes a closed limiter's directory look as if its process had been killed.
func unseal(t *testing.T, l *Limiter) {
	t.Helper()
	l.seal.Closed = false
	if err := l.seal.write(l.cfg.Dir); err != nil {
		t.Fatal(err)
	}
}

func TestSeal_OutlivesReboots(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"power loss", "another version"} {
		dir, boot := t.TempDir(), "first"
		config := func(_ int, c *Config) { c.Dir, c.Incarnation, c.BootID = dir, 0, boot }
		c := openCluster(t, 1, config)
		l := c.nodes[c.names[0]]
		want := func(outcome Outcome, left int64) {
			t.Helper()
			for _, rule := range []Rule{{9, int64(calendar.Month), FixedWindow, 0}, {9, 86_400, SlidingWindow, 0}, {9, 86_400, TokenBucket, 9}} {
				v := make([]Verdict, 1)
				if l.Take([]Charge{{Bucket: l.Bucket("p", rule, nil), Rule: rule, Cost: 1}}, v) != outcome || v[0].Remaining != left {
					t.Errorf("%s boot, %+v: got %+v, want %d left", boot, rule, v[0], left)
				}
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
		want(Admitted, 8)
		stale, err := os.ReadFile(filepath.Join(dir, sealName))
		if err != nil {
			t.Fatal(err)
		}
		boot = "second"
		l = c.open(t, 0, config)
		want(Admitted, 7)
		unseal(t, l)
		l = c.open(t, 0, config)
		want(Admitted, 6)
		if boot = end; end == "power loss" {
			unseal(t, l)
		} else if err := replaceFile(dir, sealName, stale); err != nil {
			t.Fatal(err)
		}
		l = c.open(t, 0, config)
		want(Refused, 0)
	}
}

func TestAgeCode_RoundsDown(t *testing.T) {
	for range 10_000 {
		age := rand.Int64N(maxRefill) >> rand.IntN(32)
		if got := ageOf(ageCode(age)); got > age || got < age-age/8-1e9 || ageCode(age) == cellUntouched {
			t.Fatalf("%d reads back as %d", age, got)
		}
	}
}

func FuzzCensus(f *testing.F) {
	f.Add((&census{nodes: []string{"a", "b"}, known: 5e9, due: 1, cells: []byte{3, 255}}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		c := decodeCensus(b)
		if c == nil {
			return
		}
		if quiet, _ := c.quiet(7); quiet > c.known || !bytes.Equal(decodeCensus(c.encode()).encode(), c.encode()) {
			t.Fatalf("%+v", c)
		}
	})
}

func FuzzTokenFile(f *testing.F) {
	f.Add(uint8(4), uint64(1<<63), true)
	f.Add(uint8(tokenWays), uint64(1<<40), false)
	f.Fuzz(func(t *testing.T, at uint8, word uint64, header bool) {
		rule := Rule{Limit: 5, Window: 3600, Algorithm: TokenBucket, Burst: 5}
		s := newSim(1, simOptions{nodes: 1, slots: 8, buckets: []simBucket{{BucketID{}, rule}}})
		n := s.nodes[0]
		s.attempt(n, s.one(0))
		n.led.tokens.tokenFile.words[int(at)+headerWords*btoi(!header)] = word
		s.start(n, startKeep)
		if v := n.led.peek(s.instant(n), s.one(0).charges[0]); v.Remaining < 0 || v.Remaining > rule.Burst {
			t.Fatalf("got %+v", v)
		}
	})
}
