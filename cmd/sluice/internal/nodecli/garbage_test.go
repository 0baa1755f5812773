//go:build full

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
	boundGarbage()
	large := make([]byte, 8*usualGarbage) // it is never written, so the system gives it no memory
	await("a large heap", func(percent int) bool { return percent == leastGCPercent })
	runtime.KeepAlive(large)
	await("a small heap", func(percent int) bool { return percent > 2*leastGCPercent })
}
