package sim

import (
	"flag"
	"os"
	"testing"
)

// Main runs a package's tests. A run that names none is short: it has a tenth of the schedules, and no tests whose names end
// with _Long. `.ci/run limiter` runs them all in full.
func Main(m *testing.M) {
	flag.Parse()
	named := false
	flag.Visit(func(f *flag.Flag) { named = named || f.Name == "test.run" || f.Name == "schedules" })
	if !named {
		flag.Set("test.skip", "_Long$")
		flag.Set("test.short", "true")
		if !RaceEnabled { // with the detector, each test takes fewer by itself
			*SimSchedules /= 10
		}
	}
	os.Exit(m.Run())
}

// Short reports whether tests should keep their simulations small.
func Short() bool { return RaceEnabled || testing.Short() }
