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

// gcPercent returns the GOGC for a live heap, of which a collection must scan some bytes. memory is what the process may use.
//
// Quotas are full of pointers, and make each collection costly. So a heap with much to scan may have more than usualGarbage.
func gcPercent(live, scanned, memory uint64) int {
	garbage := max(usualGarbage, min(2*scanned, memory/8))
	return int(min(max(100*garbage/max(live, 1), leastGCPercent), goGCPercent))
}

// boundGarbage adjusts GOGC after each collection, for as long as the process runs. It does nothing if the operator has set GOGC.
func boundGarbage(memory uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	metrics.Read(heap)
	percent := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64(), memory)
	if percent != gcPercentNow() { // setting it stops all goroutines for a moment
		debug.SetGCPercent(percent)
	}
	// The next collection finds this object unreachable. It is too large to share its memory with others.
	runtime.AddCleanup(new([32]byte), func(struct{}) { boundGarbage(memory) }, struct{}{})
}

func gcPercentNow() int {
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(percent)
	return int(percent[0].Value.Uint64())
}
