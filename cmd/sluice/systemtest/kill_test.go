package systemtest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// failover is how long the cluster may refuse writes after it lost a node.
const failover = 5 * time.Second

// TestKill_OneNode kills each node in turn, and so the leader too: reads on the others go on without a failure, writes
// soon, and the node comes back by its file alone.
func TestKill_OneNode(t *testing.T) {
	t.Parallel()
	killEachNode(t, failover+longtest.Stall)
}

// The same without room for a stall.
func TestKill_OneNode_Long(t *testing.T) {
	longtest.Skip(t)
	killEachNode(t, failover)
}

func killEachNode(t *testing.T, within time.Duration) {
	c := harness.StartCluster(t, harness.Options{Variables: harness.Wide})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[0], 0, "triggers:read")
	harness.Everywhere(t, c, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)

	for node := 1; node <= len(c.URLs); node++ {
		leader := c.Leader(t)
		t.Logf("killing node%d; the leader is node%d", node, leader)
		var others []string
		for i, url := range c.URLs {
			if i+1 != node {
				others = append(others, url)
			}
		}
		reading, stopReading := context.WithCancel(context.Background())
		var readers sync.WaitGroup
		for _, url := range others {
			for _, read := range []harness.Request{
				{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address},
				{Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address},
			} {
				readers.Go(func() { harness.KeepReading(reading, t, url, read) })
			}
		}
		c.Kill(t, node)
		killed := time.Now()
		var made string
		harness.Eventually(t, within, "a write succeeds", func() error {
			res, err := harness.Send(others[0], harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address,
				Body: map[string]any{"name": harness.Unique("after")}, Header: map[string]string{"Idempotency-Key": fmt.Sprintf("kill-%d", node)}})
			if err != nil {
				return err
			}
			if res.Status != http.StatusCreated {
				return fmt.Errorf("got %v", res)
			}
			made = res.Field(t, "id")
			return nil
		})
		t.Logf("a write after %v", time.Since(killed).Round(time.Millisecond))
		harness.Eventually(t, harness.ReadyWithin, "the death is reported", func() error {
			if want := fmt.Sprintf("node%d (pid", node); !strings.Contains(c.Stderr.String(), want) {
				return fmt.Errorf("no %q in %q", want, c.Stderr.String())
			}
			return nil
		})
		c.StartNode(t, node)
		c.WaitReadyz(t, node, 2*harness.ReadyWithin)
		t.Logf("back after %v", time.Since(killed).Round(time.Millisecond))
		// It has caught up: what was written without it is there, and so is what was there before.
		harness.Eventually(t, within, "the node has caught up", func() error {
			res, err := harness.Send(c.URLs[node-1], harness.Request{Path: "/api/v1/organizations/" + made, Token: a.Token, Address: a.Address})
			if err != nil {
				return err
			}
			if res.Status != http.StatusOK {
				return fmt.Errorf("got %v", res)
			}
			return nil
		})
		harness.Must(t, c.URLs[node-1], harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
		stopReading()
		readers.Wait()
		if t.Failed() {
			return
		}
		// The pid file is of the process that dev started; the next round kills another node.
	}
}

// TestKill_AllNodes_Long kills every process at once while writes run, and finds every acknowledged one after the restart.
func TestKill_AllNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Variables: harness.Wide})
	a := harness.Register(t, c.URLs[0])
	key := a.NewKey(t, c.URLs[1], 0, "triggers:read")
	gone := a.NewKey(t, c.URLs[2], 0, "triggers:read")
	harness.Must(t, c.URLs[0], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + gone.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)

	var mu sync.Mutex
	var acknowledged []string
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(acknowledged)
	}
	writing, stopWriting := context.WithCancel(context.Background())
	defer stopWriting()
	var writers sync.WaitGroup
	for i, url := range c.URLs {
		writers.Go(func() {
			for n := 0; writing.Err() == nil; n++ {
				res, err := harness.Send(url, harness.Request{Method: "POST", Path: "/api/v1/organizations", Token: a.Token, Address: a.Address, Body: map[string]any{"name": fmt.Sprintf("w%d-%d", i, n)}})
				if err != nil {
					return // killed
				}
				if res.Status == http.StatusCreated {
					mu.Lock()
					acknowledged = append(acknowledged, res.Field(t, "id"))
					mu.Unlock()
				}
			}
		})
	}
	harness.Eventually(t, harness.ReadyWithin, "enough is written", func() error {
		if n := count(); n < 40 {
			return fmt.Errorf("%d writes so far", n)
		}
		return nil
	})
	var pids []int
	for node := range c.URLs {
		pids = append(pids, c.PID(t, node+1))
	}
	for _, pid := range pids {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	stopWriting()
	writers.Wait()
	select {
	case <-c.Exited:
	case <-time.After(harness.StopWithin):
		t.Fatal("dev goes on without a node")
	}
	if code := c.Cmd.ProcessState.ExitCode(); code != 1 {
		t.Errorf("exit code %d after all nodes had died, want 1", code)
	}

	again := harness.StartCluster(t, harness.Options{Dir: c.Dir, Port: c.Port, Variables: harness.Wide})
	t.Logf("%d acknowledged writes; ready again after %v", count(), again.Took.Round(time.Millisecond))
	for i, id := range acknowledged {
		harness.Must(t, again.URLs[i%len(again.URLs)], harness.Request{Path: "/api/v1/organizations/" + id, Token: a.Token, Address: a.Address}, http.StatusOK)
	}
	harness.Everywhere(t, again, harness.Request{Path: "/api/v1/triggers", Key: key.Secret, Address: a.Address}, http.StatusOK)
	harness.Everywhere(t, again, harness.Request{Path: "/api/v1/triggers", Key: gone.Secret, Address: a.Address}, http.StatusUnauthorized)
}
