package prefetch

import "testing"

func TestLine_TakesAnyPointerAndAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(10, func() {
		var local [100]int
		Line(&local)
		Line[int](nil)
	}); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
