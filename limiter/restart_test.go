package limiter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"sluice/limiter/base/durable"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
)

// kill leaves the files as a killed process leaves them, and lets another start on them.
func (c *testCluster) kill(t testing.TB, i int) {
	t.Helper()
	c.mu.Lock()
	l := c.nodes[c.names[i]]
	delete(c.nodes, c.names[i])
	c.mu.Unlock()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func inDirs(t testing.TB, n int) func(i int, c *Config) {
	t.Helper()
	dirs := make([]string, n)
	for i := range dirs {
		dirs[i] = t.TempDir()
	}
	return func(i int, c *Config) { c.Dir, c.Incarnation = dirs[i], 0 }
}

// drain asks all nodes until nothing passes any more.
func drain(t testing.TB, c *testCluster, rule Rule, subject string) (admitted int) {
	t.Helper()
	for idle, i := 0, 0; idle < 3*30; i++ {
		if int64(admitted) > rule.Limit {
			t.Fatalf("%d admitted, want at most the limit of %d", admitted, rule.Limit)
		}
		o, v := take(c.node(i), rule, subject, 1)
		if o == Undecided {
			t.Fatalf("undecided: %+v", v)
		}
		if idle++; o == Admitted {
			admitted++
			idle = 0
		}
	}
	return admitted
}

// All nodes are killed and started again inside a window: what was spent stays spent, what was left can be used.
func TestLimiter_RestartKeepsCounters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
			dirs := inDirs(t, 3)
			c := openCluster(t, 3, dirs)
			rule := Rule{Limit: 100, Window: 3600, Algorithm: alg}
			spent := 0
			for i := range 60 {
				if o, _ := take(c.node(i%2), rule, "s", 1); o == Admitted {
					spent++
				}
			}
			for i := range 3 {
				c.kill(t, i)
				c.open(t, i, dirs)
			}
			left := drain(t, c, rule, "s")
			// Loans whose answer a killed node never took in are lost; here none is.
			if spent+left > 100 || spent+left < 99 {
				t.Errorf("algorithm %d: %d spent before the restart, %d after, want 100 together", alg, spent, left)
			}
			for i := range 3 {
				c.kill(t, i)
			}
			for i := range 3 {
				c.open(t, i, dirs)
			}
			if more := drain(t, c, rule, "s"); spent+left+more > 100 {
				t.Errorf("algorithm %d: %d admitted after the second restart", alg, more)
			}
			// A bucket that nobody touched is whole.
			if n := drain(t, c, rule, "fresh"); n != 100 {
				t.Errorf("algorithm %d: untouched bucket admits %d after restarts, want 100", alg, n)
			}
		}
	})
}

// The windows of a minute and more that a new cluster is restarted in stay usable at once; shorter ones soon.
func TestLimiter_RestartAllAtOnceIsUsable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 3)
		c := openCluster(t, 3, dirs)
		minute := Rule{Limit: 10, Window: 60, Algorithm: SlidingWindow}
		for i := range 4 {
			if o, v := take(c.node(i), minute, "s", 1); o != Admitted {
				t.Fatalf("%v %+v", o, v)
			}
		}
		for i := range 3 {
			c.kill(t, i)
		}
		c.clock.ms.Add(1500)
		for i := range 3 {
			c.open(t, i, dirs)
		}
		if n := drain(t, c, minute, "s"); n != 6 {
			t.Errorf("%d admitted after the restart, want 6", n)
		}
		short := Rule{Limit: 9, Window: 1, Algorithm: FixedWindow}
		if n := drain(t, c, short, "s"); n != 0 {
			t.Errorf("%d admitted in a short window that may have been acted in", n)
		}
		c.move(t, c.clock.ms.Load()+table.HighWaterLead.Milliseconds()+1000)
		if n := drain(t, c, short, "s"); n != 9 {
			t.Errorf("%d admitted in a short window beyond the mark, want 9", n)
		}
	})
}

// After a power loss records prove nothing: the running window is lost, the next ones are whole.
func TestLimiter_PowerLossLosesTheWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 1)
		boot := "boot"
		open := func(i int, c *Config) { dirs(i, c); c.BootID = boot }
		c := openCluster(t, 1, open)
		rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
		take(c.node(0), rule, "s", 1)
		l := c.node(0)
		c.kill(t, 0)
		unseal(t, l)
		boot = "another"
		c.open(t, 0, open)
		if n := drain(t, c, rule, "s"); n != 0 {
			t.Fatalf("%d admitted in a lost window", n)
		}
		c.kill(t, 0)
		c.open(t, 0, open) // of the same boot again: what was lost stays lost
		if n := drain(t, c, rule, "s"); n != 0 {
			t.Fatalf("%d admitted in a window that an earlier start had lost", n)
		}
		c.move(t, sim.TestStart+60_000)
		if n := drain(t, c, rule, "s"); n != 10 {
			t.Fatalf("%d admitted in the next window, want 10", n)
		}
	})
}

func TestLimiter_DamagedFiles(t *testing.T) {
	t.Parallel()
	rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
	for name, damage := range map[string]func(dir string) error{
		"records gone":      func(dir string) error { return os.Remove(filepath.Join(dir, table.RecordsName)) },
		"records truncated": func(dir string) error { return os.Truncate(filepath.Join(dir, table.RecordsName), 5000) },
		"records empty":     func(dir string) error { return os.Truncate(filepath.Join(dir, table.RecordsName), 0) },
		"records torn": func(dir string) error {
			return sim.Scribble(filepath.Join(dir, table.RecordsName), mapped.HeaderWords*8+10)
		},
		"header torn": func(dir string) error { return sim.Scribble(filepath.Join(dir, table.RecordsName), 17) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dirs := inDirs(t, 1)
				c := openCluster(t, 1, dirs)
				take(c.node(0), rule, "s", 4)
				c.kill(t, 0)
				var cfg Config
				dirs(0, &cfg)
				if err := damage(cfg.Dir); err != nil {
					t.Fatal(err)
				}
				c.open(t, 0, dirs)
				if n := drain(t, c, rule, "s"); n != 0 {
					t.Errorf("%d admitted in a window whose records are lost", n)
				}
				c.move(t, sim.TestStart+60_000)
				if n := drain(t, c, rule, "s"); n != 10 {
					t.Errorf("%d admitted in the next window, want 10", n)
				}
			})
		})
	}
}

func TestOpen_Errors(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]Config{
		"no id":          {Incarnation: 1},
		"no incarnation": {NodeID: "a"},
		"negative":       {NodeID: "a", Incarnation: 1, MaxBuckets: -1},
		"isolation":      {NodeID: "a", Incarnation: 1, Isolation: 9},
	} {
		if _, err := Open(cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: got %v, want ErrConfig", name, err)
		}
	}
	if _, err := Open(Config{NodeID: "a", Dir: filepath.Join(t.TempDir(), "missing")}); err == nil {
		t.Error("a missing directory was accepted")
	}
	dir := t.TempDir()
	l, err := Open(Config{NodeID: "a", Dir: dir, MaxBuckets: 100})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{NodeID: "a", Dir: dir, MaxBuckets: 100}); !errors.Is(err, ErrInUse) {
		t.Errorf("second process: got %v, want ErrInUse", err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
	if o, _ := take(l, Rule{Limit: 1, Window: 60, Algorithm: FixedWindow}, "s", 1); o != Undecided {
		t.Errorf("after Close: %v", o)
	}
	l.Stats()
	if err := os.WriteFile(filepath.Join(dir, clock.HighWaterName), []byte("garbage that is no mark at all"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{NodeID: "a", Dir: dir}); !errors.Is(err, ErrDamaged) {
		t.Errorf("damaged mark: got %v, want ErrDamaged", err)
	}
}

// A higher MaxBuckets makes a larger file; what the old one proves goes with it.
func TestLimiter_ResizeKeepsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 1)
		size := 600
		open := func(i int, c *Config) { dirs(i, c); c.MaxBuckets = size }
		c := openCluster(t, 1, open)
		rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
		take(c.node(0), rule, "s", 4)
		for _, size = range []int{6000, 100} {
			c.kill(t, 0)
			c.open(t, 0, open)
		}
		if n := drain(t, c, rule, "s"); n != 6 {
			t.Fatalf("%d admitted, want 6", n)
		}
	})
}

func TestIncarnation_Rises(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 1)
		c := openCluster(t, 1, dirs)
		for want := uint64(1); want < 4; want++ {
			if got := c.node(0).Stats().Incarnation; got != want {
				t.Fatalf("incarnation %d, want %d", got, want)
			}
			c.kill(t, 0)
			c.open(t, 0, dirs)
		}
	})
}

// What a node has lent is not counted as used after its restart, beside the borrower's use. Every node learns what is left.
func TestRestart_LoansAreNotUse(t *testing.T) {
	t.Parallel()
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
		for _, how := range []int{sim.StartKeep, sim.StartResized} {
			rl := Rule{Limit: 90, Window: 86_400, Algorithm: alg}
			s := sim.RestingSim(1, 3, rl)
			for range 60 {
				s.WaitOf()
			}
			var parts []Explanation
			for _, n := range s.Nodes {
				s.Kill(n)
				s.Start(n, how)
				e, _ := n.Led.Explain(s.Instant(n), s.Buckets[0].ID, rl)
				parts = append(parts, e)
			}
			s.Heartbeats()
			s.RunUntil(s.Now + 200)
			for _, n := range s.Nodes {
				if v := n.Led.Peek(s.Instant(n), s.One(0).Charges[0]); v.Remaining != 30 || v.Outcome != Admitted {
					t.Errorf("algorithm %d, start %d: %s says %+v, want 30 left", alg, how, n.ID, v)
				}
			}
			if sum := Sum(parts, 1); sum.Used != 60*rule.Unit || sum.Remaining != 30 {
				t.Errorf("algorithm %d, start %d: %+v, want 60 used and 30 left", alg, how, sum)
			}
		}
	}
}

// unseal makes a closed limiter's directory look as if its process had been killed.
func unseal(t *testing.T, l *Limiter) {
	t.Helper()
	l.shutdown.Closed = false
	if err := l.shutdown.Write(l.cfg.Dir); err != nil {
		t.Fatal(err)
	}
}

func TestSeal_OutlivesReboots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, end := range []string{"power loss", "another version"} {
			dir, boot := t.TempDir(), "first"
			config := func(_ int, c *Config) { c.Dir, c.Incarnation, c.BootID = dir, 0, boot }
			c := openCluster(t, 1, config)
			l := c.nodes[c.names[0]]
			want := func(outcome Outcome, left int64) {
				t.Helper()
				for _, rule := range []Rule{{Limit: 9, Window: int64(calendar.Month), Algorithm: FixedWindow, Burst: 0}, {Limit: 9, Window: 86_400, Algorithm: SlidingWindow, Burst: 0}, {Limit: 9, Window: 86_400, Algorithm: TokenBucket, Burst: 9}} {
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
			stale, err := os.ReadFile(filepath.Join(dir, clock.CleanShutdownName))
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
			} else if err := durable.WriteFile(filepath.Join(dir, clock.CleanShutdownName), ".new", stale); err != nil {
				t.Fatal(err)
			}
			l = c.open(t, 0, config)
			want(Refused, 0)
		}
	})
}

// A node of level 4 that stopped in a cluster below that level has set its records aside. They count at the next start.
func TestRecords_SetAsideAreTakenBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rule, dir := Rule{Limit: 10, Window: 60, Algorithm: SlidingWindow}, t.TempDir()
		open := func(_ int, c *Config) { c.Dir, c.BootID, c.Incarnation = dir, "boot", 0 }
		c := openCluster(t, 1, open)
		_, first := take(c.node(0), rule, "s", 4)
		c.move(t, sim.TestStart+20_000)
		take(c.node(0), rule, "s", 3)
		aside := filepath.Join(dir, fmt.Sprint(asidePrefix, c.node(0).Stats().Incarnation))
		c.kill(t, 0)
		if err := os.Rename(filepath.Join(dir, table.RecordsName), aside); err != nil {
			t.Fatal(err)
		}
		stale := filepath.Join(dir, asidePrefix+"99")
		for _, path := range []string{stale, filepath.Join(dir, table.RecordsName)} {
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if o, v := take(c.open(t, 0, open), rule, "s", 7); o != Refused || v.Remaining != 3 || v.ResetAt != first.ResetAt {
			t.Errorf("after the restart: %+v, want 3 left and more at %d", v, first.ResetAt)
		}
		if _, err := os.Stat(stale); err == nil {
			t.Error("the file of another incarnation is still there")
		}
	})
}

// Earlier versions wrote a high-water mark without clock epochs. It says that the node may have acted at any time up to it.
// What was spent is still known.
func TestMark_OfAnEarlierVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 1)
		c := openCluster(t, 1, dirs)
		rule := Rule{Limit: 10, Window: 60, Algorithm: FixedWindow}
		if o, v := take(c.node(0), rule, "s", 4); o != Admitted {
			t.Fatalf("%v %+v", o, v)
		}
		c.kill(t, 0)
		var cfg Config
		dirs(0, &cfg)
		words := []uint64{clock.HighWaterMagic, 9, 1, uint64(c.clock.ms.Load() + 5000)}
		var old []byte
		for _, w := range append(words, clock.HashWords(words...)) {
			old = binary.LittleEndian.AppendUint64(old, w)
		}
		if err := os.WriteFile(filepath.Join(cfg.Dir, clock.HighWaterName), old, 0o600); err != nil {
			t.Fatal(err)
		}
		c.open(t, 0, dirs)
		if n := drain(t, c, rule, "s"); n != 6 {
			t.Errorf("%d admitted after the upgrade, want 6", n)
		}
		if n := drain(t, c, rule, "fresh"); n != 10 {
			t.Errorf("%d admitted of an untouched bucket after the upgrade, want 10", n)
		}
	})
}

// After a clean restart, each unit still returns one window after its admission. Without the file of stamps, it returns later.
func TestLimiter_RestartKeepsStamps(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(path string) error
		want   int
	}{
		"intact":  {func(string) error { return nil }, 1},
		"missing": {os.Remove, 0},
		"damaged": {func(path string) error { return os.Truncate(path, stampsHead+20) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			dirs := inDirs(t, 1)
			c, hourly := openCluster(t, 1, dirs), Rule{Limit: 2, Window: 3600, Algorithm: SlidingWindow}
			c.state.HorizonMillis += 3_600_000
			for i := range int64(2) {
				c.move(t, sim.TestStart+i*1000)
				take(c.node(0), hourly, "s", 1)
			}
			path := filepath.Join(c.node(0).cfg.Dir, stampsName)
			c.kill(t, 0)
			if err := tc.change(path); err != nil {
				t.Fatal(err)
			}
			c.open(t, 0, dirs)
			c.move(t, sim.TestStart+3_599_999)
			early := drain(t, c, hourly, "s")
			c.move(t, sim.TestStart+3_600_000)
			if got := drain(t, c, hourly, "s"); early != 0 || got != tc.want {
				t.Errorf("%s: %d admitted just before the hour is over and %d then, want 0 and %d", name, early, got, tc.want)
			}
		})
	}
}
