package quota_test

import (
	"flag"
	"os"
	"testing"
)

// A run that names no tests is short. `.ci/run limiter` runs the simulations in full.
func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.run").Value.String() == "" {
		flag.Set("test.short", "true")
	}
	os.Exit(m.Run())
}
