package authapi_test

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// TestMain leaves out long tests unless tests are named. With the tag contract, a whole run has to call every operation of the API.
func TestMain(m *testing.M) {
	flag.Parse()
	// More at a time than there are cores: most of the time tests wait for a timeout or for their server's end.
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		parallel.Value.Set(strconv.Itoa(max(runtime.GOMAXPROCS(0), 4)))
	}
	whole := true
	for _, name := range []string{"test.run", "test.skip", "test.list", "test.fuzz", "test.bench"} {
		whole = whole && flag.Lookup(name).Value.String() == ""
	}
	if whole {
		flag.Set("test.skip", "_Long$")
	}
	code := m.Run()
	if code == 0 && whole {
		if missing := uncalledOperations(); len(missing) > 0 {
			fmt.Fprintf(os.Stderr, "operations that no test has called: %s\n", strings.Join(missing, ", "))
			code = 1
		}
	}
	os.Exit(code)
}
