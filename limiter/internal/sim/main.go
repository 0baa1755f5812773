package sim

import (
	"flag"
	"os"
	"testing"
)

// Main is the TestMain of the limiter's packages. If the run names no tests, it skips those whose names end with _Long. These are
// large simulations, which `.ci/run limiter` runs.
func Main(m *testing.M) {
	if flag.Parse(); flag.Lookup("test.run").Value.String() == "" {
		flag.Set("test.skip", "_Long$")
	}
	os.Exit(m.Run())
}
