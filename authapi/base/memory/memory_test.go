package memory

import (
	"math"
	"runtime/debug"
	"testing"
)

func TestAvailable_IsTheLeastOfTheLimits(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	machine := Available()
	if machine < 64<<20 || machine == math.MaxInt64 {
		t.Fatalf("without GOMEMLIMIT: got %d bytes, want the machine's or its control group's", machine)
	}
	debug.SetMemoryLimit(machine / 2)
	if got := Available(); got != machine/2 {
		t.Errorf("got %d bytes, want the %d of GOMEMLIMIT", got, machine/2)
	}
}
