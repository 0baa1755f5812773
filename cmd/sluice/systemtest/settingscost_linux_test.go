package systemtest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// processorTime returns how much of it a process uses while work runs. Unlike the time on a clock, it hardly depends on other programs.
func processorTime(t *testing.T, pid int, work func()) time.Duration {
	used := func() time.Duration {
		var ts unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|2), &ts); err != nil { // the id that clock_getcpuclockid(3) returns
			t.Fatal(err)
		}
		return time.Duration(ts.Nano())
	}
	before := used()
	work()
	return used() - before
}

func TestSettings_PastTheBoundsAreRefusedCheaply_Long(t *testing.T) {
	longtest.Skip(t)
	c := harness.Control{Cluster: harness.StartInitCluster(t, 1), T: t}
	file := filepath.Join(t.TempDir(), "settings.toml")
	for name, text := range map[string]string{
		"a key":   strings.Repeat("a.", 24_000) + "a = 1",
		"a table": "[" + strings.Repeat("a.", 24_000) + "a]",
		"tables":  "a = " + strings.Repeat("{a=", 9_000) + "1" + strings.Repeat("}", 9_000),
		"lists":   "a = " + strings.Repeat("[", 9_000) + strings.Repeat("]", 9_000),
	} {
		t.Run(name, func(t *testing.T) {
			harness.WriteExample(t, file, text)
			used := processorTime(t, c.ProcessOf(1), func() { c.WantFailure(t, 1, "nested 16 deep", "settings", "diff", file) })
			memory := harness.MemoryOf(t, c.ProcessOf(1))
			if t.Log(used, memory); used > time.Second || memory.Peak > 512<<20 {
				t.Error("want at most a second and 512 MiB")
			}
		})
	}
}
