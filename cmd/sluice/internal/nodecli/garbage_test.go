package nodecli

import (
	"runtime"
	"testing"
	"time"
)

func TestBoundGarbage_FollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	await := func(what string, holds func(percent int) bool) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !holds(gcPercentNow()); runtime.GC() {
			if time.Now().After(end) {
				t.Fatalf("GOGC is %d with %s", gcPercentNow(), what)
			}
		}
	}
	boundGarbage(16 << 30)
	large := make([]byte, 8*usualGarbage) // it is never written, so the system gives it no memory
	await("a large heap", func(percent int) bool { return percent == leastGCPercent })
	runtime.KeepAlive(large)
	await("a small heap", func(percent int) bool { return percent > 2*leastGCPercent })
}

func TestGCPercent_RisesWithPointersWhileThereIsMemory(t *testing.T) {
	for _, c := range []struct {
		live, scanned, memory uint64 // MiB
		want                  int
	}{{256, 8, 16384, 25}, {256, 96, 16384, 75}, {256, 200, 16384, 100}, {256, 200, 1024, 50}, {256, 200, 460, 25}} {
		if got := gcPercent(c.live<<20, c.scanned<<20, c.memory<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
