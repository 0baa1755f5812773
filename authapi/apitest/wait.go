package apitest

import (
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// Timeout bounds the wait for something that must happen. It is long, so that a stall of the machine fails no test.
const Timeout = time.Minute

// ServerTimeout is how long servers wait for clients and upstreams, unless a test says otherwise. It is longer than [Timeout], so a
// test fails if the server waits although it should not.
const ServerTimeout = 2 * Timeout

// Eventually waits until ok returns true. After [Timeout] it fails the test with the text what.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	longtest.WaitUntil(t, Timeout, what, ok)
}

// WaitFor waits until check returns nil. After [Timeout] it fails the test with the last error.
func WaitFor(t *testing.T, check func() error) {
	t.Helper()
	longtest.WaitFor(t, Timeout, "the check passes", check)
}
