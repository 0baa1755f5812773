package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
)

// The rate of TestInit_RestartsAfterAnOutage_Long.
const (
	outageLimit  = 300
	outageWindow = 2 * time.Minute
)

// pacedClient sends the requests of one key, and notes when they pass.
type pacedClient struct {
	fleet  *initFleet
	key    string
	passed [][2]time.Time // when each call began and ended
}

func (c *pacedClient) ask() bool {
	begun := time.Now()
	err := c.fleet.pass(c.key)
	if err == nil {
		c.passed = append(c.passed, [2]time.Time{begun, time.Now()})
	}
	return err == nil
}

// run sends so many requests in each window, until ctx ends.
func (c *pacedClient) run(ctx context.Context, perWindow time.Duration) {
	tick := time.NewTicker(outageWindow / perWindow)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		c.ask()
	}
}

// takeRest sends requests until 20 have failed. It returns the least and the most that the open window can then hold.
func (c *pacedClient) takeRest() (least, most int) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	begun := time.Now()
	for failures := 0; failures < 20 && len(c.passed) < 3*outageLimit; {
		passed := c.ask()
		if !passed {
			failures++
			<-tick.C
		}
	}
	for _, call := range c.passed {
		if time.Since(call[0]) < outageWindow {
			least++
		}
		if begun.Sub(call[1]) < outageWindow*17/16 { // after a crash, units return at the end of their sixteenth
			most++
		}
	}
	return least, most
}

// TestInit_RestartsAfterAnOutage_Long takes a node away until the others have divided its share, and then restarts all in turn.
// A steady client loses nothing by that, and a greedy one gets no more than was announced.
func TestInit_RestartsAfterAnOutage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	// Each outage returns the percentage by which the limit may be exceeded. The clients go on meanwhile.
	for name, outage := range map[string]func(f *initFleet) int{
		"killed": func(f *initFleet) int {
			f.retire(3, syscall.SIGKILL)
			f.waitRoster(2)
			f.StartNode(f.t, 3)
			f.enter(3)
			return 0
		},
		"paused": func(f *initFleet) int {
			f.withdraw(3)
			if err := sluicetest.Pause(f.ByHand[3].Cmd.Process.Pid); err != nil {
				f.t.Fatal(err)
			}
			f.waitRoster(2)
			f.SignalNodes(f.t, syscall.SIGCONT, 3)
			f.enter(3)
			return 0
		},
		"replaced": func(f *initFleet) int {
			f.retire(3, syscall.SIGKILL)
			f.waitRoster(2)
			f.Operate(f.t, 1, "cluster", "remove", "node3")
			f.add()
			var restored struct {
				MaxPercent int `json:"max_percent"`
			}
			out := f.Operate(f.t, 1, "limits", "restore", "--yes", "--output", "json")
			if err := json.Unmarshal([]byte(out), &restored); err != nil || restored.MaxPercent != 34 {
				f.t.Fatalf("the restore prints %q, want a max_percent of 34", out)
			}
			return restored.MaxPercent
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			restartAfter(t, outage)
		})
	}
}

// waitRoster waits until a roster of so many nodes has governed a sixteenth of outageWindow.
func (f *initFleet) waitRoster(nodes int) {
	f.t.Helper()
	var status struct{ Roster adminapi.RosterStatus }
	harness.Eventually(f.t, harness.GiveUpAfter, fmt.Sprintf("a new roster of %d nodes", nodes), func() error {
		stdout, stderr, _ := f.Command(f.t, 1, "cluster", "status", "--output", "json") // it exits with an error while a node is away
		if err := json.Unmarshal([]byte(stdout), &status); err != nil {
			return fmt.Errorf("%w: %s%s", err, stdout, stderr)
		}
		if len(status.Roster.Nodes) != nodes || status.Roster.From == nil {
			return fmt.Errorf("the roster is %+v", status.Roster)
		}
		return nil
	})
	time.Sleep(time.Until(status.Roster.From.Add(outageWindow / 16))) // the clients must spend under this roster
}

func restartAfter(t *testing.T, outage func(f *initFleet) (percent int)) {
	c := harness.StartInitCluster(t, 3, "SLUICE_LIMITS__DEAD_AFTER=2s", sharesStayLost,
		fmt.Sprint("SLUICE_LIMITS__API_KEY__LIMIT=", outageLimit), fmt.Sprint("SLUICE_LIMITS__API_KEY__WINDOW=", outageWindow))
	f := &initFleet{Cluster: c, t: t, folders: map[int]string{}, serving: []int{1, 2, 3}}
	steady, greedy := &pacedClient{fleet: f, key: f.newKey(1)}, &pacedClient{fleet: f, key: f.newKey(1)}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() { steady.run(ctx, outageLimit) })
	load.Go(func() { greedy.run(ctx, 2*outageLimit) })

	percent := outage(f)
	f.waitRoster(3)
	for _, node := range slices.Clone(f.serving) {
		f.retire(node, syscall.SIGTERM)
		f.StartNode(t, node)
		f.enter(node)
	}
	stop()
	load.Wait()

	for name, client := range map[string]*pacedClient{"steady": steady, "greedy": greedy} {
		least, most := client.takeRest()
		t.Logf("the %s client got %d to %d of %d", name, least, most, outageLimit)
		if want := outageLimit * 97 / 100; most < want {
			t.Errorf("the %s client got %d requests through, want at least %d", name, most, want)
		}
		if want := outageLimit * (100 + percent) / 100; least > want {
			t.Errorf("the %s client got %d requests through, want at most %d", name, least, want)
		}
	}
}
