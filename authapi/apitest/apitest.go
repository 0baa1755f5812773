// Package apitest runs the public API for the tests of authapi and the packages below it.
//
// Begin with [Start] or [StartAccounts]. Each returns an [API]: a whole server on a loopback port, with the fakes of package
// authtest behind it. [API.Do] and [API.Send] send requests, and [API.Want] checks their responses. A Start function takes a function
// that edits the configuration, or nil. Helpers end the test if they fail, so call them from the test's goroutine.
//
// A test of a short timeout runs with [InBubble], under a fake clock.
//
// Each package that uses apitest calls [Main] from its TestMain. Its tests must be external (package x_test), because apitest imports
// the whole API. A helper belongs here only if the tests of several packages need it.
//
// With the build tag contract, every request that [API.Do] sends and every response must match the OpenAPI document.
package apitest

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"
)

// Main runs a package's tests and exits.
func Main(m *testing.M) {
	flag.Parse()
	// More at a time than there are cores: most of the time tests wait for a timeout or for their server's end.
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		parallel.Value.Set(strconv.Itoa(max(runtime.GOMAXPROCS(0), 8)))
	}
	code := m.Run()
	if err := reportCalls(); err != nil {
		fmt.Fprintln(os.Stderr, "report the called operations:", err)
		code = 1
	}
	os.Exit(code)
}
