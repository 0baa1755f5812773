package main

import (
	"fmt"
	"testing"
)

func TestProfile_LeavesOutBackgroundWork(t *testing.T) {
	t.Parallel()
	// called is what callgrind writes for calls of a function that each take this many instructions.
	called := func(function string, calls, each int) string {
		const lines = "fn=loop\ncfn=%s\ncalls=%d +3 \n* %d\n\nfn=%[1]s\n12 %[2]d\n+1\n-1 %[4]d\n"
		return fmt.Sprintf(lines, function, calls, calls*each, calls*(each-1))
	}
	background := func(seconds int) string {
		return called("tick", 20*seconds, 5000) + called("sweep", seconds, 700) + called("compact", seconds, 90) +
			called("allocate", 30*seconds, 100)
	}
	const requests = 1000
	load := called("handle", requests, 4000) + called("allocate", 3*requests, 100) + called("rare", 1, 1e6)
	for _, seconds := range []int{1, 5, 80} {
		if got := parseProfile(load+background(seconds)).perRequest(requests, parseProfile(background(4))); got != 4300 {
			t.Errorf("in %d seconds, a request has %d instructions, want 4300", seconds, got)
		}
	}
}
