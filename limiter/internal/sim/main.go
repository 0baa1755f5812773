package sim

import (
	"flag"
	"os"
	"testing"
)

// Main is the TestMain of the limiter's packages. Unless the flag -run is set, it skips the tests whose names end with _Long.
// Those tests are large simulations, and `.ci/run limiter` runs them.
func Main(m *testing.M) {
	if flag.Parse(); flag.Lookup("test.run").Value.String() == "" {
		flag.Set("test.skip", "_Long$")
	}
	os.Exit(m.Run())
}
