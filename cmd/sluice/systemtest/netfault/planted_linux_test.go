package netfault

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/checker"
)

var plant = flag.Bool("plant", false, "let TestPlantedBugs run a campaign against each bug")

// plantedBugs each replace a text in one file of the program. None of them shows on a cluster without faults.
var plantedBugs = []struct {
	name, file, old, new string
	breaks               checker.Kind
}{
	{"restart forgets counts", "limiter/files.go", "\tpreviousInc := highWater.Inc\n", "\tpreviousInc := highWater.Inc\n\tdefer func() { lc.Restored = nil }()\n", checker.LimitExceeded},
	{"stale node accepts keys", "node/apicluster.go", "return a.replica.Freshness().Fresh()", "return true", checker.NotLinearizable},
	{"usage stays in memory", "node/usage.go", "meter.Open(dir, ", "meter.Open(dir[:0], ", checker.UsageWrong},
}

// TestPlantedBugs shows that the campaign finds bugs. Without -plant it only makes sure that each bug can still be planted.
func TestPlantedBugs(t *testing.T) {
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			path, err := filepath.Abs(filepath.Join("../../../..", bug.file))
			if err != nil {
				t.Fatal(err)
			}
			source, err := os.ReadFile(path)
			if n := strings.Count(string(source), bug.old); err != nil || n != 1 {
				t.Fatalf("%s has %q %d times (%v), want once: adapt plantedBugs to the new code", bug.file, bug.old, n, err)
			}
			if !*plant {
				return
			}
			needCluster(t)
			found := runCampaign(t, buildReplacing(t, path, strings.Replace(string(source), bug.old, bug.new, 1)))
			i := slices.IndexFunc(found, func(v checker.Violation) bool { return v.Kind == bug.breaks })
			if i < 0 {
				t.Fatalf("the campaign has found %q, want %q", found, bug.breaks)
			}
			t.Logf("found %v", found[i])
		})
	}
}

// buildReplacing builds the program with another text in one file, and returns its path.
func buildReplacing(t *testing.T, path, text string) string {
	t.Helper()
	dir := t.TempDir()
	replacement, overlay, program := filepath.Join(dir, "replacement.go"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "sluice")
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{path: replacement}})
	if err != nil {
		t.Fatal(err)
	}
	write(t, replacement, []byte(text))
	write(t, overlay, list)
	if err := command("go", "build", "-overlay", overlay, "-o", program, "sluice/cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	return program
}
