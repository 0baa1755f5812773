package nodecli

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// By default, Go lets the heap grow to twice its live size before it collects garbage. A node's large heap holds keys and buckets,
// which live long and have few pointers. So collecting more often costs little time, and saves hundreds of megabytes.
const (
	usualGarbage   = 64 << 20 // bytes
	leastGCPercent = 20
	goGCPercent    = 100
)

// gcPercent returns the GOGC that allows usualGarbage on top of a live heap of this size, as far as its bounds permit.
func gcPercent(live uint64) int {
	return int(min(max(100*usualGarbage/max(live, 1), leastGCPercent), goGCPercent))
}

// boundGarbage adjusts GOGC after each collection, for as long as the process runs. It does nothing if the operator has set GOGC.
func boundGarbage() {
	if os.Getenv("GOGC") != "" {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if percent := gcPercent(live[0].Value.Uint64()); percent != gcPercentNow() { // setting it stops all goroutines for a moment
		debug.SetGCPercent(percent)
	}
	// The next collection finds this object unreachable. It is too large to share its memory with others.
	runtime.AddCleanup(new([32]byte), func(struct{}) { boundGarbage() }, struct{}{})
}

func gcPercentNow() int {
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(percent)
	return int(percent[0].Value.Uint64())
}
