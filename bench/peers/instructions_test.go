package main

import (
	"io"
	"maps"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestBaseline_AllowsFivePercentMore(t *testing.T) {
	t.Parallel()
	stored := instructions{}
	for _, request := range requestsToCount() {
		stored[request.name] = 1000
	}
	p := &plan{baseline: filepath.Join(t.TempDir(), "instructions.json"), store: true, stderr: io.Discard}
	if err := p.applyBaseline([]row{{}, {Instructions: stored}}); err != nil {
		t.Fatal(err)
	}
	p.store = false
	compares := runtime.GOARCH == storedArchitecture
	for name := range stored {
		for count, tooHigh := range map[int64]bool{500: false, 1050: false, 1051: true} {
			counts := maps.Clone(stored)
			counts[name] = count
			err := p.applyBaseline([]row{{Instructions: counts}})
			named := err != nil && strings.HasPrefix(err.Error(), name+": ")
			if want := tooHigh && compares; (err != nil) != want || named != want {
				t.Errorf("%s with %d instructions: got %v, want an error that names it: %v", name, count, err, want)
			}
		}
	}
	if err := p.applyBaseline([]row{{Instructions: instructions{}, LeftOut: "no valgrind"}}); (err != nil) != compares {
		t.Errorf("without counts: got %v, want an error: %v", err, compares)
	}
}
