package membership

import (
	"flag"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// `.ci/run long` runs those that take long.
	if flag.Lookup("test.run").Value.String() == "" && flag.Lookup("test.skip").Value.String() == "" {
		flag.Set("test.skip", "_Long$")
	}
	goleak.VerifyTestMain(m,
		// One for the process, started by the library's init.
		goleak.IgnoreAnyFunction("github.com/golang/glog.(*fileSink).flushDaemon"),
	)
}
