package upgrade

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// oldClusters are stopped clusters of three below the floor. Node 2 lags, and node 3 has lost its database.
var oldClusters = []string{"clusters/6fac684-three", "clusters/1ad7ded-three"}

// wantOldDataWhole checks every node of such a cluster. Its last key is one that node 2 has missed. That key has a limit of 100 a year.
func wantOldDataWhole(c harness.Control, keys releaseData) {
	t := c.T
	t.Helper()
	wantSameContents(c, "after the rise")
	for number, url := range c.URLs {
		harness.Eventually(t, 2*harness.ReadyWithin, "the status has no problem", func() error {
			_, _, err := c.Command(t, number+1, "cluster", "status")
			return err
		})
		if got := c.Status(t, number+1).Level; got != state.Level {
			t.Errorf("node%d has level %d, want %d", number+1, got, state.Level)
		}
		harness.Must(t, url, whoHas(keys.Live), http.StatusOK)
		wantKeyRefused(t, url, keys.Revoked)
	}
	if keys.At.Year() != time.Now().UTC().Year() {
		return
	}
	organization := harness.Must(t, c.URLs[0], whoHas(keys.Others[0]), http.StatusOK).Field(t, "auth", "organization_id")
	c.Run(1, "org", "set-seller", organization)
	check := harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: keys.Others[0], Address: harness.NewAddress()}
	wantSameContents(c, "after the organization has become a seller")
	passed := 0
	for i := range 120 {
		if harness.Passes(t, c.URLs[i%len(c.URLs)], check) {
			passed++
		}
	}
	if most := 100 - keys.Spent; passed > most || passed < keys.LeastLeft {
		t.Errorf("%d requests pass the quota, want from %d to %d", passed, keys.LeastLeft, most)
	}
}

func waitAllReady(c harness.Control) {
	c.T.Helper()
	for number := range c.URLs {
		c.WaitReadyz(c.T, number+1, 3*harness.ReadyWithin)
	}
}

// Each seed kills nodes at other moments of their start, the replay, the election and the rise.
func TestUpgrade_DataOfReleasesOnThreeNodesWithKills_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, release := range oldClusters {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(release, "/seed ", seed), func(t *testing.T) {
				t.Parallel()
				c, random := harness.Control{Cluster: unpackRelease(t, release), T: t}, rand.New(rand.NewPCG(seed, 0))
				startElsewhere(t, c.Cluster)
				for range 4 * seed {
					<-time.After(time.Duration(random.IntN(900)) * time.Millisecond)
					victim := 1 + random.IntN(len(c.URLs))
					c.End(syscall.SIGKILL, victim)
					c.StartNode(t, victim)
				}
				waitAllReady(c)
				keys := readRelease(t, release)
				if seed > 0 {
					keys.LeastLeft = 0 // a node that is killed can lose its allowance
				}
				wantOldDataWhole(c, keys)
			})
		}
	}
}

func TestUpgrade_TwoOfThreeRiseAlone_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const release = "clusters/1ad7ded-three"
	c, keys := harness.Control{Cluster: unpackRelease(t, release), T: t}, readRelease(t, release)
	moveElsewhere(t, c.Cluster)
	c.StartNode(t, 1)
	c.StartNode(t, 3)
	harness.Eventually(t, 2*harness.ReadyWithin, "the node names the silent member", func() error {
		if status, _, _ := c.Command(t, 1, "cluster", "status"); !strings.Contains(status, "serves only from level 15 on") {
			return fmt.Errorf("the status is\n%s", status)
		}
		return nil
	})
	harness.Must(t, c.URLs[0], whoHas(keys.Live), http.StatusServiceUnavailable)
	for _, number := range []int{1, 3} {
		c.WaitReadyz(t, number, time.Minute+harness.ReadyWithin)
		harness.Must(t, c.URLs[number-1], whoHas(keys.Live), http.StatusOK)
	}
	c.Start(2)
	wantOldDataWhole(c, keys)
}

// The old peer is this program, which tells the others that it knows only level 9.
func TestUpgrade_EndsBesideAnOldPeer_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.Control{Cluster: unpackRelease(t, "clusters/1ad7ded-three"), T: t}
	moveElsewhere(t, c.Cluster)
	openNode(t, c.Cluster, 1, node.WithLevel(state.Level9))
	dir := filepath.Join(c.Dir, "node2")
	before := nodetest.Files(t, dir, nil)
	process := c.StartNode(t, 2)
	c.Ended(2)
	const cure = "Stop all nodes, upgrade them, and start them together"
	log := string(harness.ReadFile(t, filepath.Join(c.Dir, "node2-by-hand.log")))
	if code := process.ProcessState.ExitCode(); code != cli.ExitConfig || !strings.Contains(log, cure) {
		t.Errorf("the node has ended with %d, want %d and %q:\n%s", code, cli.ExitConfig, cure, log)
	}
	if changed := nodetest.Changed(before, nodetest.Files(t, dir, nil)); len(changed) > 0 {
		t.Errorf("the node has changed %q", changed)
	}
}
