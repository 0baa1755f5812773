package systemtest

import (
	"fmt"
	"net/http"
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

// movableClock is the common clock of a cluster's nodes. Unlike the clocks of package netfault it leaves package time alone, so
// the program is built in seconds.
type movableClock struct {
	program, file string
	ahead         time.Duration
}

// buildMovableClock builds the program with that clock, which at first shows the real time. Call it before t.Parallel, so that
// no other test's cluster runs beside the compiler.
func buildMovableClock(t *testing.T) *movableClock {
	t.Helper()
	const source, call = "cmd/sluice/internal/nodecli/nodecli.go", "node.Open(ctx, cfg, "
	before, after, found := strings.Cut(repositoryFile(t, source), call)
	if !found {
		t.Fatalf("%s no longer has %q", source, call)
	}
	dir := t.TempDir()
	k := &movableClock{program: dir + "/sluice", file: dir + "/ahead"}
	writeExample(t, dir+"/open.go", before+call+"movableClock(), "+after)
	writeExample(t, dir+"/clock.go", clockSource)
	writeExample(t, dir+"/overlay.json", fmt.Sprintf(`{"Replace":{%q:%q,%q:%q}}`, source, dir+"/open.go", filepath.Dir(source)+"/movable.go", dir+"/clock.go"))
	goBuild(t, ".", "-overlay", dir+"/overlay.json", "-o", k.program, "./cmd/sluice")
	return k
}

// goBuild runs `go build` in a directory of the repository.
func goBuild(t *testing.T, dir string, args ...string) {
	t.Helper()
	if err := sluicetest.Compile(t.Context(), filepath.Join(repository, dir), args...); err != nil {
		t.Fatal(err)
	}
}

// newCluster is newInitCluster for nodes that have this clock.
func (k *movableClock) newCluster(t *testing.T, variables ...string) *cluster {
	t.Helper()
	c := newInitCluster(t, append(variables, "TEST_CLOCK="+k.file)...)
	c.program = k.program
	return c
}

func (k *movableClock) now() time.Time { return time.Now().Add(k.ahead) }

// set moves the clock to less than a second before a time.
func (k *movableClock) set(t *testing.T, to time.Time) {
	t.Helper()
	k.ahead = time.Until(to).Truncate(time.Second)
	writeExample(t, k.file+".new", k.ahead.String())
	if err := os.Rename(k.file+".new", k.file); err != nil {
		t.Fatal(err)
	}
}

// move moves the clock of running nodes forward by more than three minutes. A node accepts the jump only after it has seen that of its
// peers. key must be allowed to read the organization's usage.
func (k *movableClock) move(c control, org, key string, to time.Time) {
	k.set(c.t, to)
	for i, url := range c.urls {
		eventually(c.t, usagePatience, "the node has the new time", func() error {
			res, err := send(url, request{path: "/api/v1/organizations/" + org + "/usage/top", key: key}) // since the previous minute
			if err != nil || res.status != http.StatusOK || res.field(c.t, "since") < to.Add(-3*time.Minute).Format(time.RFC3339) {
				return fmt.Errorf("got %v, %v", res, err)
			}
			return nil
		})
		c.waitReadyz(c.t, i+1, usagePatience)
	}
}
