// Package leaktest runs a package's tests, and fails if they leave a goroutine behind. It imports nothing of the node, so tests
// inside a low package can use it without recompiling the packages above it.
package leaktest

import (
	"flag"
	"runtime"
	"strconv"
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests of a package that starts clusters, and fails if they leave goroutines behind. Call it from TestMain.
func Main(m *testing.M) {
	// More at a time than there are cores: most of the time clusters wait, for an election, a lease or a horizon.
	// The command line may say otherwise.
	flag.Set("test.parallel", strconv.Itoa(max(runtime.GOMAXPROCS(0), 8)))
	flag.Parse()
	goleak.VerifyTestMain(m,
		// Sleeps up to 10s between looks for idle workers and ends at the look after the server's end.
		goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.(*workerPool).Start.func2"),
		// One for the process, never ended: it keeps the Date header.
		goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.updateServerDate.func1"),
		// Sleeps once, for part of its interval, before it looks whether it was stopped.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"),
		// Waits out one probe for another node, even after the shutdown.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).handleIndirectPing.func2"),
		// Raft never answers what it had committed and not applied when it stopped; the process is expected to end.
		goleak.IgnoreAnyFunction("github.com/hashicorp/raft.(*deferError).Error"),
		// Pebble has no way to end it.
		goleak.IgnoreAnyFunction("github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks"),
		// One for the process, started by the library's init.
		goleak.IgnoreAnyFunction("github.com/golang/glog.(*fileSink).flushDaemon"),
	)
}
