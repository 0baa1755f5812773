// Package longtest supports tests that take real time: [Skip] keeps the long ones out of a plain `go test ./...`, and [WaitFor] polls
// for a condition. It is in the lowest layer, so that every test may import it.
package longtest

import (
	"errors"
	"os"
	"testing"
	"time"
)

// variable has no prefix SLUICE_, because the nodes that a test starts would take it for a setting.
const variable = "LONG_TESTS"

// Stall is how long a busy machine may keep the test's process from running. Add it to every upper bound of a measured time.
const Stall = 3 * time.Second

// Enabled reports whether the run includes long tests.
func Enabled() bool { return os.Getenv(variable) == "1" }

// Skip skips a test that takes more than some seconds or needs an installed program, unless the run includes long tests.
// It is the first call of each test whose name ends with _Long.
func Skip(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skipf("a long test: run it with %s=1 go test -run '^%s$'", variable, t.Name())
	}
}

// WaitFor calls check until it returns nil. If that takes longer than within, it fails the test with the last error.
// The pauses grow with the wait, because many checks cost more processor time than what they wait for.
func WaitFor(t testing.TB, within time.Duration, what string, check func() error) {
	t.Helper()
	began := time.Now()
	for {
		err := check()
		if err == nil {
			return
		}
		waited := time.Since(began)
		if waited >= within {
			t.Fatalf("timed out after %v: %s: %v", within, what, err)
		}
		pause := min(max(waited/10, 5*time.Millisecond), 200*time.Millisecond)
		time.Sleep(min(pause, within-waited))
	}
}

// WaitUntil is [WaitFor] for a condition that has no error to report.
func WaitUntil(t testing.TB, within time.Duration, what string, holds func() bool) {
	t.Helper()
	WaitFor(t, within, what, func() error {
		if !holds() {
			return errors.New("the condition is false")
		}
		return nil
	})
}
