// Package longtest keeps long tests out of a plain `go test ./...`. It lies in the lowest folder, so that every test may import it.
package longtest

import (
	"os"
	"testing"
)

// variable has no prefix SLUICE_, because the nodes that a test starts would take it for a setting.
const variable = "LONG_TESTS"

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
