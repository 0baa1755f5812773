package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
)

// clockSource gives a node a clock that is ahead by the duration in a file.
const clockSource = `package nodecli

import (
	"os"
	"time"

	"sluice/node"
	"sluice/node/nodetest"
)

func movableClock() node.Option {
	var clock nodetest.Clock
	read := func() {
		text, _ := os.ReadFile(os.Getenv("TEST_CLOCK"))
		if ahead, err := time.ParseDuration(string(text)); err == nil {
			clock.Set(ahead)
		}
	}
	read()
	go func() {
		for range time.Tick(20 * time.Millisecond) {
			read()
		}
	}()
	return node.WithClock(clock.Now)
}
`

// MovableClock is the common clock of a cluster's nodes. Unlike the clocks of package netfault it leaves package time alone, so
// the program is built in seconds.
type MovableClock struct {
	Program, File string
	Ahead         time.Duration
}

// BuildMovableClock builds the program with that clock, which at first shows the real time. Call it before t.Parallel, so that
// no other test's cluster runs beside the compiler.
func BuildMovableClock(t *testing.T) *MovableClock {
	t.Helper()
	return BuildMovableClockFrom(t, Repository)
}

// BuildMovableClockFrom is BuildMovableClock for other sources, such as those of [SourcesOf].
func BuildMovableClockFrom(t *testing.T, sources string) *MovableClock {
	t.Helper()
	const source, call = "cmd/sluice/internal/nodecli/nodecli.go", "node.Open(ctx, cfg, "
	before, after, found := strings.Cut(string(ReadFile(t, filepath.Join(sources, source))), call)
	if !found {
		t.Fatalf("%s no longer has %q", source, call)
	}
	dir := t.TempDir()
	k := &MovableClock{Program: dir + "/sluice", File: dir + "/ahead"}
	WriteExample(t, dir+"/open.go", before+call+"movableClock(), "+after)
	WriteExample(t, dir+"/clock.go", clockSource)
	WriteExample(t, dir+"/overlay.json", fmt.Sprintf(`{"Replace":{%q:%q,%q:%q}}`, source, dir+"/open.go", filepath.Dir(source)+"/movable.go", dir+"/clock.go"))
	if err := sluicetest.Compile(t.Context(), sources, "-buildvcs=false", "-overlay", dir+"/overlay.json", "-o", k.Program, "./cmd/sluice"); err != nil {
		t.Fatal(err)
	}
	return k
}

// GoBuild runs `go build` in a directory of the repository.
func GoBuild(t *testing.T, dir string, args ...string) {
	t.Helper()
	if err := sluicetest.Compile(t.Context(), filepath.Join(Repository, dir), args...); err != nil {
		t.Fatal(err)
	}
}

// Set moves the clock to less than a second before a time.
func (k *MovableClock) Set(t *testing.T, to time.Time) {
	t.Helper()
	k.Ahead = time.Until(to).Truncate(time.Second)
	WriteExample(t, k.File+".new", k.Ahead.String())
	if err := os.Rename(k.File+".new", k.File); err != nil {
		t.Fatal(err)
	}
}
