package limiter

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// The records of whole sliding windows count on, over further restarts, until they have left the window.
func TestRecords_OfWholeWindowsCountOn(t *testing.T) {
	t.Parallel()
	for _, how := range []int{startKeep, startResized} {
		s := clockSim(1, Rule{Limit: 10, Window: 3600, Algorithm: SlidingWindow})
		n, b := s.nodes[0], newBucket(s.buckets[0].id, s.buckets[0].rule)
		for age, used := range []int64{2500, 5000} {
			w := b.open(b.span.at(s.now) - int64(age))
			w.used = used
			w.slot = n.led.records.claim(b, w)
		}
		for _, step := range []struct{ minutes, want int }{{0, 2}, {40, 0}, {2, 5}, {17, 0}, {2, 5}} {
			s.kill(n)
			s.start(n, how)
			s.advance(int64(step.minutes) * 60_000)
			s.live(1)
			if got, _ := s.ask(n, 10); got != step.want {
				t.Errorf("start %d, step %+v: %d admitted", how, step, got)
			}
		}
	}
}

// A node of level 4 that stopped in a cluster below that level has set its records aside. They count at the next start.
func TestRecords_SetAsideAreTakenBack(t *testing.T) {
	t.Parallel()
	rule, dir := Rule{Limit: 10, Window: 60, Algorithm: SlidingWindow}, t.TempDir()
	open := func(_ int, c *Config) { c.Dir, c.BootID, c.Incarnation = dir, "boot", 0 }
	c := openCluster(t, 1, open)
	_, first := take(c.node(0), rule, "s", 4)
	c.move(t, testStart+20_000)
	take(c.node(0), rule, "s", 3)
	aside := filepath.Join(dir, fmt.Sprint(asidePrefix, c.node(0).Stats().Incarnation))
	c.kill(t, 0)
	if err := os.Rename(filepath.Join(dir, recordsName), aside); err != nil {
		t.Fatal(err)
	}
	stale := filepath.Join(dir, asidePrefix+"99")
	for _, path := range []string{stale, filepath.Join(dir, recordsName)} {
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
}
